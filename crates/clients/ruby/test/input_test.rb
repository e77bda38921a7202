# frozen_string_literal: true

require 'pathname'
require 'tmpdir'
require_relative 'test_case'

# Arguments and environment variables.
class InputTest < TestCase
  HTTPS = 'https://127.0.0.1:1'

  def test_a_wrong_argument_is_named_before_anything_is_sent
    not_durations = ['20h', nil, Float::NAN, [1], Time.now, true, Complex(1, 1)]
    wrong = { wait: not_durations, owner: [7], labels: ['a', 7], keep: [-1, Float::INFINITY, *not_durations] }
    %i[ttl delay].each { |option| wrong[option] = [Float::INFINITY, *not_durations] }
    wrong.each do |option, values|
      values.each do |value|
        error = assert_raises(ArgumentError) { @client.lock('x', option => value) { flunk } }
        assert_includes error.message, option.to_s
      end
    end
    [nil, 7, "\xFF"].each { |name| assert_match(/name/, assert_raises(ArgumentError) { @client.lock(name) }.message) }
    assert_equal 0, @node.connections
  end

  def test_natural_types_are_taken
    duration = Struct.new(:to_f).new(90.0)
    client = Lockstead::Client.new([URI(@node.url)], timeout: Float::INFINITY)
    client.lock(:x, ttl: duration, delay: 1/3r, wait: Float::INFINITY, labels: { order: 7, a: :b, ok: true }) { nil }
    fields = @node.requests.first.last
    assert_equal ['x', 90_000, 333], fields.values_at(:name, :ttl_ms, :delay_ms)
    assert_equal %w[7 b true], fields[:metadata].values_at(:order, :a, :ok)
  end

  def test_a_tiny_ttl_does_not_become_the_default
    assert_raises(Lockstead::NotHolder) { @client.renew('x', 'token', ttl: 0.0001) }
    assert_equal 1, @node.requests.first.last[:ttl_ms]
  end

  def test_endpoints_are_read_as_people_write_them
    client = Lockstead::Client.new(" HTTP://Node:1//, [::1]:2\n,,proxy/locks/ ,")
    assert_includes client.inspect, 'http://node:1,http://[::1]:2,http://proxy:80/locks'
    with_environment('LOCKSTEAD_ENDPOINTS' => nil) { assert_includes Lockstead::Client.new.inspect, '127.0.0.1:7401' }
    ['http://me:secret,1@node', 'http://node/a?secret', 'node:99999', 'file:///a', ',', 7].each do |endpoints|
      refute_includes assert_raises(ArgumentError) { Lockstead::Client.new(endpoints) }.message, 'secret'
    end
  end

  def test_the_longest_jwt_fits_a_key_file_but_is_no_path
    jwt = 'eyJ.secret-_.'.ljust(8192, 'a')
    Dir.mktmpdir do |folder|
      File.write("#{folder}/key", "\uFEFF#{jwt}\r\n")
      Lockstead::Client.new(HTTPS, key_file: "#{folder}/key")
    end
    refute_includes assert_raises(ArgumentError) { Lockstead::Client.new(HTTPS, key_file: jwt) }.message, 'secret'
  end

  def test_a_key_file_that_has_no_key_is_named
    Dir.mktmpdir do |folder|
      file = Pathname(folder) / 'key'
      [nil, "\uFEFF\r\n", "lsk_secret\nlsk_secret", 'lsk_secret' * 1000].each do |text|
        file.write(text) if text
        message = assert_raises(ArgumentError) { Lockstead::Client.new(HTTPS, key_file: file) }.message
        assert_includes message, file.to_s
        refute_includes message, 'secret'
      end
    end
  end

  def test_a_key_file_in_utf16_is_refused
    Dir.mktmpdir do |folder|
      file = Pathname(folder) / 'key'
      ["\uFEFFlsk_secret\r\n", 'lsk_secret', 'eyJ.secret'.ljust(8192, 'a')].product(%w[LE BE]) do |text, order|
        file.binwrite(text.encode("UTF-16#{order}"))
        message = assert_raises(ArgumentError) { Lockstead::Client.new(HTTPS, key_file: file) }.message
        assert_match(/#{Regexp.escape(file.to_s)}.*UTF-8/, message)
        refute_includes message.delete("\0"), 'secret'
      end
    end
  end
end
