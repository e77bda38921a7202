# frozen_string_literal: true

require_relative 'test_case'

# Shared locks, semaphores, and several locks at once.
class TermsTest < TestCase
  def held(**details)
    @node.intercept { FakeNode.held(**details) }
    assert_raises(Lockstead::Held) { @client.lock('x') }
  end

  def holder(owner, limit) = { fence: 1, expires_in_ms: 5000, acquired_at: 'noon', owner:, limit: }

  def test_wrong_terms_are_named_before_anything_is_sent
    [{ shared: 'yes' }, { limit: '4' }, { limit: false }, { limit: 4, permits: 1.5 }, { also: [7] }, { also: 7 },
     { shared: true, limit: 4 }, { permits: 1 }, { shared: true, keep: 60 }, { limit: 1, keep: 60 }].each do |options|
      error = assert_raises(ArgumentError) { @client.lock('x', **options) { flunk } }
      assert_includes error.message, options.keys.last.to_s
    end
    assert_equal 0, @node.connections
  end

  def test_a_limit_of_zero_is_left_to_the_cluster_to_refuse
    @client.acquire('x', limit: 0, permits: 0)
    assert_equal [0, 0], @node.requests.first.last.values_at(:limit, :permits)
  end

  def test_also_takes_one_name_or_many
    { 'yz' => %w[x yz], [:z, 'y'] => %w[x z y], [] => %w[x], nil => %w[x] }.each do |also, names|
      assert_equal names, @client.lock('x', also:, &:names)
    end
  end

  def test_several_locks_can_be_kept_but_a_shared_lock_cannot
    @client.lock('x', also: 'y', keep: 60) { nil }
    assert_equal [%w[x y], true], @node.locks['x'].values_at(:names, :done)
    @client.lock('z', shared: true) do |lock|
      assert_raises(ArgumentError) { lock.keep(60) }
      assert_predicate lock, :held?
    end
  end

  def test_a_wait_for_several_locks_asks_again_for_its_place
    @node.intercept { |call| FakeNode.held if call == 'acquire' && @node.calls.one? }
    @client.lock('x', also: 'y', wait: 600) { nil }
    first, second = @node.requests.map(&:last)
    assert_equal [first[:request_id], 5000], second.values_at(:request_id, :wait_ms)
    assert_operator second[:queued_ms], :>, first[:queued_ms]
  end

  def test_held_sums_up_many_holders_in_one_line
    error = held(name: "g\npu", holders: [holder('a', 900), holder('b', 800)], holder_count: 400, permits_taken: 800)
    assert_equal '"g?pu": the lock has 400 holders (800 of 800 permits taken); the oldest is "a" since noon',
                 error.message
    assert_equal ["g\npu", 400, 800, nil], [error.name, error.holder_count, error.permits_taken, error.expires_in]
  end

  def test_a_held_that_lacks_a_field_is_no_answer
    %i[name holders holder_count permits_taken].each do |field|
      @node.intercept { |call| FakeNode.held(field => nil) if call == 'acquire' }
      assert_raises(Lockstead::Unavailable) { Lockstead::Client.new(@node.url, timeout: 0).acquire('x') }
    end
  end
end
