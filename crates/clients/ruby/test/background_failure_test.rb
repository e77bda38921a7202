# frozen_string_literal: true

require_relative 'test_case'
require 'minitest/mock'

# A lack of memory or of threads, and a logger that raises.
class BackgroundFailureTest < TestCase
  Background = Lockstead.const_get(:Background)
  Request = Lockstead.const_get(:Request)

  def test_renewals_go_on_after_a_lack_of_memory
    errors = [NoMemoryError, NoMemoryError]
    trace = TracePoint.new(:call) { raise errors.pop if errors.any? }
    trace.enable(target: Request.method(:renew))
    # The lock is due at once, although it has a minute left.
    @node.intercept { |call, _, usual| usual.call.sub('in_ms":80000', 'in_ms":60000') if call == 'acquire' }
    @client.lock('x', ttl: 80) { |lock| eventually('it is renewed') { lock.valid_for > 60 } }
    assert_empty errors
    eventually('the threads end') { idle? }
  ensure
    trace.disable
  end

  def test_a_lock_that_no_thread_can_renew_is_given_back
    Background.stub(:thread, -> {}) do
      assert_raises(Lockstead::Unavailable) { @client.lock('x') }
      assert_raises(Lockstead::Unavailable) { @client.lock('y') { flunk 'the work has begun' } }
    end
    assert_empty @node.locks
  end

  def test_the_exit_does_not_wait_for_a_stalled_logger
    said = program(<<~RUBY)
      stalled = Queue.new
      logger = Struct.new(:debug).new
      logger.define_singleton_method(:warn) { |_| stalled.close && sleep }
      Lockstead.const_get(:Log).new(logger).warn('last words')
      stalled.pop
      waits = TracePoint.new(:c_call) { puts 'the exit waits' if %i[join sleep wait].include?(_1.method_id) }
      at_exit { waits.enable(target_thread: Thread.main) }
    RUBY
    assert_empty said
  end

  def test_no_error_of_a_logger_stops_the_log
    gate = Queue.new
    @log.define_singleton_method(:debug) { |_| raise gate.pop }
    log = Lockstead.const_get(:Log).new(@log)
    log.debug('first')
    log.warn('second')
    gate << NotImplementedError
    log.flush
    eventually('the next message is written') { @log.warnings.any? }
  end
end
