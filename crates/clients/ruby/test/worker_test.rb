# frozen_string_literal: true

require_relative 'test_case'

# The reuse of threads for renewals.
class WorkerTest < TestCase
  Background = Lockstead.const_get(:Background)
  Workers = Lockstead.const_get(:Workers)
  # What a worker reads of a try.
  FakeTry = Struct.new(:started, :outcome)

  def setup
    super
    @workers = Workers.new
  end

  def teardown
    @workers.close
    super
  end

  # Starts a try whose outcome is its thread, or the error that stopped it. Returns the try and its worker. As in a real
  # try, only a part can be interrupted. The block runs after that part.
  def start
    try = FakeTry.new(Lockstead.now)
    worker = @workers.run(try) do
      Thread.handle_interrupt(Object => :immediate) { sleep 0.001 }
      yield if block_given?
      try.outcome = Thread.current
    rescue Background::Closed => e
      try.outcome = e
    end
    [try, worker]
  end

  def outcome_of(try)
    eventually('the try ends') { try.outcome }
    try.outcome
  end

  def test_a_thread_is_reused_and_ends_when_it_stays_idle
    thread = outcome_of(start.first)
    @workers.trim(Lockstead.now - Workers::IDLE_MAX)
    assert_same thread, outcome_of(start.first)
    @workers.trim(Lockstead.now + Workers::IDLE_MAX)
    assert thread.join(30)
  end

  def test_a_close_that_comes_too_late_does_not_hit_the_next_try
    gate = Queue.new
    first, worker = start { gate.pop }
    eventually('the try can no longer be interrupted') { gate.num_waiting == 1 }
    worker.interrupt(Background::Closed.new, 0)
    gate.close
    assert_kind_of Thread, outcome_of(first)
    assert_kind_of Thread, outcome_of(start.first)
  end

  def test_a_try_that_is_closed_before_it_begins_has_an_outcome
    outcome_of(start.first)
    try, worker = start
    worker.interrupt(Background::Closed.new, 30)
    refute_nil try.outcome
    refute_predicate worker, :alive?
  end

  def test_idle_threads_end_with_the_last_lock_and_with_the_program
    said = program(<<~RUBY)
      renewed = lambda do |lock|
        sleep 0.01 until lock.valid_for.then { |before| sleep(0.01) && lock.valid_for > before }
        lock
      end
      renewed.call(client.lock('x', ttl: 2)).release
      sleep 0.01 until Thread.list.one?
      kept = renewed.call(client.lock('y', ttl: 2))
      Process.wait(fork { p renewed.call(client.lock('child', ttl: 2)).held? })
      p renewed.call(kept).held?
    RUBY
    assert_equal "true\ntrue\n", said
  end
end
