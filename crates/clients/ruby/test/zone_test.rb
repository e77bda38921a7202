# frozen_string_literal: true

require 'tmpdir'
require_relative 'test_case'

# The zone of a host. Each program runs in a mount namespace, in which it has its own /etc.
class ZoneTest < TestCase
  OWN_ETC = 'mount -t tmpfs none "$0"; cd "$0"; mkdir u w; mount -t overlay overlay -o ' \
            'lowerdir=/etc,upperdir=u,workdir=w /etc; cd /etc; rm -f localtime timezone; Z=/usr/share/zoneinfo; ' \
            'unset TZ'
  LINK = 'ln -s $Z/Etc/UTC localtime'
  # What `-v /etc/localtime:/etc/localtime` makes of a container on a host in Tokyo.
  CONTAINER = "#{LINK}; mount --bind $Z/Asia/Tokyo $Z/Etc/UTC".freeze
  BOTH_CALLS = "client.lock('x', schedule: '@daily') { nil }; client.declare_job('x', '@daily')"

  def on_host(setup, code)
    Dir.mktmpdir do |folder|
      skip 'needs mount namespaces' unless system('unshare', '-rm', 'sh', '-ec', OWN_ETC, folder, err: File::NULL)
      program(code, under: ['unshare', '-rm', 'sh', '-ec', "#{OWN_ETC}; #{setup}; exec \"$@\"", folder])
    end
  end

  def zones_sent = @node.requests.filter_map { |_, fields| fields.values_at(:zone, :zone_rule) if fields[:schedule] }

  def test_a_guess_comes_with_the_rule_of_the_clock
    named = 'echo Etc/UTC >timezone'
    { CONTAINER => ['Etc/UTC', 'JST-9'],
      "#{CONTAINER}; export TZ=:/etc/localtime" => ['Etc/UTC', 'JST-9'],
      "#{CONTAINER}; export TZ=Europe/Berlin" => ['Europe/Berlin', nil],
      "#{named}; cp $Z/Asia/Tokyo localtime" => ['Etc/UTC', 'JST-9'],
      'echo Asia/Tokyo >timezone; cp $Z/Etc/UTC localtime' => ['Asia/Tokyo', 'UTC0'],
      LINK => ['Etc/UTC', nil],
      'true' => ['UTC', nil],
      "#{named}; mkdir $0/empty; ln -s $0/empty localtime" => ['Etc/UTC', nil],
      "#{named}; touch localtime" => ['Etc/UTC', nil],
      "#{named}; printf 'TZif\\0\\nJST-9\\n' >localtime" => ['Etc/UTC', nil],
      "#{named}; printf 'TZif2\\nJST\\t-9\\n' >localtime" => ['Etc/UTC', nil],
      "#{named}; printf 'TZif2\\n%0129d\\n' 0 >localtime" => ['Etc/UTC', nil],
      "#{named}; printf 'TZif2%0262144d\\nJST-9\\n' 0 >localtime" => ['Etc/UTC', nil] }.each do |setup, zone|
      @node.requests.clear
      assert_empty on_host(setup, BOTH_CALLS), setup
      assert_equal [zone, zone], zones_sent, setup
    end
  end

  def test_the_zone_of_the_caller_is_no_guess
    on_host(CONTAINER, "client.lock('x', schedule: '@daily', zone: 'UTC') { client.declare_job('x', '@daily', " \
                       "zone: 'UTC') }")
    assert_equal [['UTC', nil]] * 2, zones_sent
  end

  def test_windows_is_not_taken_for_utc
    windows = "File.send(:remove_const, :ALT_SEPARATOR); File::ALT_SEPARATOR = '\\\\'"
    assert_includes on_host('true', "#{windows}; #{BOTH_CALLS}"), "can't tell this host's time zone"
    assert_empty zones_sent
  end

  def test_a_container_runs_its_job_by_the_clock_of_its_host
    said = on_host(CONTAINER, <<~RUBY)
      client = Lockstead::Client.new(#{real_endpoint.inspect})
      at = Time.at(1_719_835_200) # 2024-07-01T12:00:00Z
      client.lock(#{new_name.inspect}, schedule: '0 3 * * *', at:) { |lock| puts lock.period.iso8601 }
    RUBY
    assert_match(/^lockstead: .*Etc.UTC/, said)
    assert_match(/^2024-06-30T18:00:00Z$/, said)
  end
end
