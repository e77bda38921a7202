# frozen_string_literal: true

require_relative 'test_case'

# Scheduled jobs: what the cases of all clients leave out.
class ScheduleTest < TestCase
  def test_wrong_options_are_named_before_anything_is_sent
    [{ schedule: 3 }, { zone: 1 }, { at: '2026-01-01' }, { at: 0 }, { keep: 60 }, { owner: 'me' }, { shared: true },
     { limit: 2 }, { also: 'y' }, { schedule: nil, zone: 'UTC' }, { schedule: nil, at: Time.now }].each do |options|
      error = assert_raises(ArgumentError) { @client.lock('x', **{ schedule: '@daily' }.merge(options)) { flunk } }
      assert_includes error.message, options.keys.last.to_s
    end
    assert_equal 0, @node.connections
  end

  def test_a_wrong_ending_leaves_the_lock_held
    @client.lock('x', schedule: '@daily') { |lock| assert_raises(ArgumentError) { lock.keep(60) } }
    @client.lock('x') { |lock| assert_raises(ArgumentError) { lock.done } }
    assert_equal %w[done none], results
  end

  def test_only_work_that_succeeds_is_done
    [1].each { @client.lock('x', schedule: '@daily') { break } }
    program("client.lock('x', schedule: '@daily') { exit }")
    program("trap('TERM') { exit }; client.lock('x', schedule: '@daily') { Process.kill('TERM', $$); sleep }")
    assert_equal %w[failed done failed], results
  end

  def test_a_success_is_repeated_beyond_the_timeout
    @node.intercept { |call| FakeNode.error(503, 'no_leader') if call == 'release' && results.size < 3 }
    Lockstead::Client.new(@node.url, timeout: 0).lock('x', schedule: '@daily') { nil }
    assert_equal %w[done done done], results
  end

  def test_a_success_that_stays_unconfirmed_is_a_lost_lock
    @node.intercept { |call| FakeNode.error(503, 'no_leader') if %w[release get].include?(call) }
    lock = Lockstead::Client.new(@node.url, timeout: 0).lock('x', schedule: '@daily', ttl: 1)
    assert_match(/may run again/, assert_raises(Lockstead::NotHolder) { lock.done }.message)
    assert_equal 'expired', lock.lost_reason
  end

  def test_already_done_warns_of_another_schedule_and_of_a_late_start_without_at
    @node.intercept { FakeNode.error(409, 'already_done', other_schedule: '@hourly', late_ms: 360_000) }
    [Time.now, nil].each { |at| assert_raises(Lockstead::AlreadyDone) { @client.lock('x', schedule: '@daily', at:) } }
    eventually('three warnings') { @log.warnings.size == 3 }
    assert_equal(['@hourly', '@hourly', '6 min'], @log.warnings.map { _1[/@hourly|6 min/] })
  end

  def test_tz_may_be_a_name_or_a_path
    host, *zones = [nil, '/usr/share/zoneinfo/Asia/Tokyo', ':/etc/localtime', ':Etc/GMT+5', 'EST5EDT'].map do |tz|
      with_environment('TZ' => tz) { @client.lock('x', schedule: '@daily') { @node.locks['x'][:zone] } }
    end
    assert_equal ['Asia/Tokyo', host, 'Etc/GMT+5', 'EST5EDT'], zones
  end
end
