# frozen_string_literal: true

require_relative 'test_case'

# The warning for a caller that waits for itself.
class SelfWaitTest < TestCase
  # A fiber scheduler that runs each fiber to its end, and polls when one blocks.
  class Polling
    def block(*) = Fiber.new(blocking: true) { sleep 0.005 }.resume
    alias kernel_sleep block
    def unblock(*) = nil
    def io_wait(*) = nil
    def fiber_interrupt(*) = nil
    def fiber(&) = Fiber.new(&).tap(&:resume)
  end

  # The acquires of +wait_in_vain+, known by their TTL, are refused at once. So the client asks several times.
  def setup
    super
    @node.intercept { |_, fields| FakeNode.held if fields[:ttl_ms] == 7000 }
  end

  def wait_in_vain(name = 'x', **options)
    assert_raises(Lockstead::Held) { @client.lock(name, ttl: 7, wait: 0.5, **options) }
  end

  def warnings
    eventually('all is logged') { idle? }
    @log.warnings.map { |text| text[/"\w+" is already held by this \w+, which now waits for itself/] }.compact
  end

  def test_only_the_thread_that_holds_the_lock_is_warned_and_only_once
    @client.lock('x') do
      Thread.new { wait_in_vain }.join
      wait_in_vain('y', also: 'x')
    end
    wait_in_vain
    assert_equal ['"x" is already held by this thread, which now waits for itself'], warnings
  end

  def test_permits_beyond_the_limit_and_other_terms_of_an_owner_wait_for_themselves
    @client.lock('x', limit: 3, permits: 2) { [1, 2].each { |permits| wait_in_vain(limit: 3, permits:) } }
    @client.lock('y', owner: 'me', shared: true) { wait_in_vain('y', owner: 'me', shared: true, also: 'z') }
    assert_equal(%w[x y], warnings.map { |text| text[1] })
  end

  def test_fibers_are_told_apart_only_under_a_scheduler
    @client.lock('x') { Fiber.new { wait_in_vain }.resume }
    Thread.new do
      Fiber.set_scheduler(Polling.new)
      Fiber.schedule { @client.lock('x') { Fiber.schedule { wait_in_vain } && wait_in_vain } }
    end.join
    assert_equal(%w[thread fiber], warnings.map { |text| text[/this (\w+)/, 1] })
  end
end
