# frozen_string_literal: true

require_relative 'test_case'

# The limit on the acquires under way, and the callers that queue for it.
class AdmissionTest < TestCase
  FIRST_LIMIT = 64
  %i[Admission AdmissionLimit AdmissionEntry].each { const_set(_1, Lockstead.const_get(_1)) }

  def setup
    super
    @admission = Admission.new
  end

  def test_one_pause_halves_the_limit_once_and_a_quiet_client_gets_it_back
    limit = AdmissionLimit.new
    limit.note_answer(0, 0.001, queued: false)
    FIRST_LIMIT.times { limit.note_answer(1, 5, queued: true) }
    assert_equal FIRST_LIMIT / 2, limit.size
    1000.times { limit.note_answer(5, 5.001, queued: false) }
    assert_equal FIRST_LIMIT, limit.size
  end

  def test_a_slow_disk_is_no_overload_but_an_old_grant_excuses_little
    limit = AdmissionLimit.new
    limit.note_answer(0, 0.001, queued: false)
    limit.note_grant({ ttl_ms: 30_000, expires_in_ms: 29_700 })
    limit.note_answer(1, 1.95, queued: true)
    assert_equal FIRST_LIMIT, limit.size
    limit.note_grant({ ttl_ms: 30_000, expires_in_ms: 20_000 })
    limit.note_answer(2, 4, queued: true)
    assert_equal FIRST_LIMIT / 2, limit.size
  end

  def test_queued_callers_have_no_thread_of_the_client_and_get_places_in_order
    first, = fill
    order = []
    callers = Array.new(3) do |number|
      queue_up do
        AdmissionEntry.new(@admission).run(Float::INFINITY) do
          order << number
        end
      end
    end
    eventually('only the meter runs') { (Thread.list - @threads_before).one? { _1.inspect.include?(LIB) } }
    @admission.acquires.leave(first)
    callers.each(&:join)
    assert_equal [0, 1, 2], order
  end

  def test_a_caller_that_is_turned_away_learns_of_the_trouble
    fill
    @admission.trouble = 'a node: connection refused'
    error = assert_raises(Lockstead::Unavailable) { AdmissionEntry.new(@admission).run(Lockstead.now) { flunk } }
    assert_match(/nothing was sent.*connection refused/, error.message)
    assert_equal 0, queue_size
  end

  def test_no_place_and_no_lock_is_left_behind_wherever_a_queued_caller_is_interrupted
    @admission = admission_of(@client)
    last = (1..).find do |step|
      others = fill
      caller = Thread.new { strike_at(step) { @client.lock("x#{step}") { nil } } }
      eventually('it has queued or left') { queue_size == 1 || !caller.alive? }
      others.each { @admission.acquires.leave(_1) }
      struck = caller.value
      eventually('the client is idle') { idle? }
      assert_equal [0, 0, {}], [queue_size, semaphore_state(:@placed).size, @node.locks], "step #{step}"
      !struck
    end
    assert_operator last, :>, 20
  end

  def test_a_killed_caller_leaves_the_queue
    @admission = admission_of(@client)
    fill
    queue_up { @client.lock('x', wait: Float::INFINITY) }.kill.join
    eventually('the queue is empty') { queue_size.zero? }
  end

  def test_a_forked_child_has_all_places
    said = program(<<~RUBY)
      semaphore = client.instance_variable_get(:@cluster).admission.acquires
      #{FIRST_LIMIT}.times { semaphore.enter(Object.new) }
      Process.wait(fork { client.lock('x') { puts 'ran' } })
    RUBY
    assert_equal "ran\n", said
  end

  def test_releases_queue_while_the_cluster_is_silent_and_none_is_lost
    client = Lockstead::Client.new(@node.url, timeout: 100)
    tokens = Array.new((2 * FIRST_LIMIT) + 10) { |number| client.acquire("x#{number}") }
    resumed = Queue.new
    @node.intercept { |call| resumed.pop if call == 'release' }
    callers = tokens.map.with_index { |token, number| Thread.new { client.release("x#{number}", token) } }
    releases = admission_of(client).instance_variable_get(:@releases)
    eventually('some are queued') { releases.instance_variable_get(:@queue).to_h.size >= 10 }
    resumed.close
    callers.each(&:join)
    assert_empty @node.locks
  end

  private

  def admission_of(client) = client.instance_variable_get(:@cluster).admission
  def semaphore_state(name) = @admission.acquires.instance_variable_get(name)
  def queue_size = semaphore_state(:@queue).size

  # Takes all places, and returns who has them.
  def fill = Array.new(@admission.limit.size) { Object.new.tap { |member| assert @admission.acquires.enter(member) } }

  # Starts a caller, and returns its thread once it is queued.
  def queue_up(&)
    before = queue_size
    Thread.new(&).tap { eventually('the caller is queued') { queue_size > before } }
  end
end
