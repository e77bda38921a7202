# frozen_string_literal: true

require_relative 'test_case'

# Locks that share a token, because they have the same owner.
class OwnerTest < TestCase
  def mine(client = @client, **options, &) = client.lock('x', owner: 'me', ttl: 600, **options, &)

  # Starts an acquire in a thread, and returns the thread when the node has granted it. The answer waits for the gate.
  def granted_but_unanswered(gate)
    granted = Queue.new
    @node.intercept { |call, _, perform| perform.call.tap { (granted << true) && gate.pop } if call == 'acquire' }
    Thread.new { mine(wait: 60) }.tap { granted.pop }
  end

  def test_no_thread_releases_the_lock_under_another
    clients = [@client, Lockstead::Client.new(@node.url)]
    threads = Array.new(6) do |number|
      Thread.new { Array.new(30) { mine(clients[number % 2]) { |lock| @node.locks.dig('x', :token) == lock.token } } }
    end
    assert_equal [true], threads.flat_map(&:value).uniq
    eventually('the lock is released') { @node.locks.empty? }
  end

  def test_an_interruption_of_the_inner_block_neither_releases_the_lock_nor_leaves_it_behind
    last = (1..).find do |step|
      struck = mine do |outer|
        strike_at(step) { mine { nil } }.tap { assert_equal outer.token, @node.locks.dig('x', :token) }
      end
      eventually('the lock is released') { @node.locks.empty? }
      eventually('the client is idle') { idle? }
      !struck
    end
    assert_operator last, :>, 20
  end

  def test_a_release_that_was_left_to_an_acquire_is_sent_when_that_is_cancelled
    first = mine
    second = granted_but_unanswered(gate = Queue.new)
    first.release
    refute_includes @node.calls, 'release'
    second.kill.join
    eventually('the lock is released') { @node.locks.empty? }
  ensure
    gate&.close
  end

  def test_a_release_that_was_left_to_an_acquire_is_sent_when_the_program_ends
    @node.intercept { |_, fields, perform| perform.call && :silence if fields[:wait_ms]&.positive? }
    said = program(<<~RUBY) do |pid|
      first = client.lock('x', owner: 'me')
      trap('TERM') { first.release || exit }
      client.lock('x', owner: 'me', wait: 60)
    RUBY
      eventually('the second acquire has come') { @node.requests.any? { |_, fields| fields[:wait_ms]&.positive? } }
      Process.kill('TERM', pid)
    end
    assert_equal ['', {}], [said, @node.locks]
  end

  def test_a_release_that_was_left_to_an_acquire_is_not_sent_after_its_deadline
    @node.intercept { |_, fields| :silence if fields[:wait_ms]&.positive? }
    said = program(<<~RUBY) do |pid|
      first = client.lock('x', owner: 'me')
      trap('TERM') do
        first.release
        Lockstead.singleton_class.prepend(Module.new { def now = super + 31 })
        exit
      end
      client.lock('x', owner: 'me', wait: 600)
    RUBY
      eventually('the second acquire has come') { @node.requests.any? { |_, fields| fields[:wait_ms]&.positive? } }
      Process.kill('TERM', pid)
    end
    assert_equal ['', ['x']], [said, @node.locks.keys]
  end

  def test_a_lock_that_is_kept_during_an_acquire_stays_kept
    first = mine
    second = granted_but_unanswered(gate = Queue.new)
    first.keep(3600)
    gate.close
    second.value.release
    assert @node.locks.dig('x', :done)
  end

  def test_the_last_lock_releases_if_the_time_to_keep_is_over
    mine do |outer|
      mine.keep(0.5)
      refute outer.wait_until_lost(0.5)
      refute_empty @node.locks
    end
    assert_empty @node.locks
  end

  def test_a_grant_is_asked_for_again_if_its_bare_token_was_released_on_the_way
    token = @client.acquire_as('x', 'me')
    thread = granted_but_unanswered(gate = Queue.new)
    @client.release('x', token)
    gate.close
    refute_equal token, thread.value.token
    assert_predicate thread.value, :held?
  end

  def test_the_wait_for_a_release_can_be_interrupted_and_has_a_time_limit
    first = mine
    gate = Queue.new
    @node.intercept { |call| gate.pop if call == 'release' }
    release = Thread.new { first.release }
    eventually('the release is sent') { @node.calls.include?('release') }
    acquires = @node.calls.count('acquire')
    assert_raises(Timeout::Error) { Timeout.timeout(0.1) { mine } }
    assert_raises(Lockstead::Unavailable) { Lockstead::Client.new(@node.url, timeout: 0.1).acquire_as('x', 'me') }
    assert_equal acquires, @node.calls.count('acquire')
  ensure
    gate&.close
    release&.join
  end

  def test_a_lock_of_another_cluster_is_not_nested
    other = FakeNode.new
    other.intercept { |_, _, perform| perform.call.sub('cluster: c', 'cluster: d') }
    mine do
      mine(Lockstead::Client.new(other.url)) { assert other.locks.dig('x', :metadata, :pid) }
      assert_empty other.locks
    end
  ensure
    other.close
  end

  def test_a_forked_child_does_not_count_the_locks_and_acquires_of_its_parent
    @node.intercept { |_, fields| :silence if fields[:wait_ms]&.positive? }
    said = program(<<~RUBY) do |pid|
      signals = Queue.new
      trap('USR1') { signals << true }
      lock = client.lock('x', owner: 'me')
      Thread.new { client.lock('x', owner: 'me', wait: 60) }
      signals.pop
      Process.wait(fork { p client.lock('x', owner: 'me', &:token) == lock.token })
      exit!
    RUBY
      eventually('the second acquire has come') { @node.requests.any? { |_, fields| fields[:wait_ms]&.positive? } }
      Process.kill('USR1', pid)
    end
    assert_equal ["true\n", {}], [said, @node.locks]
  end

  def test_a_lock_that_is_garbage_collected_does_not_count
    said = program(<<~RUBY)
      require 'stringio'
      $stderr = StringIO.new
      kept = Array.new(20) { client.lock(_1.to_s, owner: 'me') }
      20.times { |name| Thread.new { client.lock(name.to_s, owner: 'me') }.join }
      (GC.start; sleep 0.01) while $stderr.string.empty?
      puts name = $stderr.string[/"(\\d+)"/, 1]
      kept[name.to_i].release
    RUBY
    assert_equal [said.chomp], Array.new(20, &:to_s) - @node.locks.keys
  end

  def test_locks_that_have_ended_leave_nothing_in_memory
    said = program(<<~RUBY)
      30.times do |number|
        client.lock("nested\#{number}", owner: 'me') { client.lock("nested\#{number}", owner: 'me') { nil } }
        client.lock("kept\#{number}", owner: 'me').keep(60)
        client.release("bare\#{number}", client.lock("bare\#{number}").token)
      end
      sleep 0.01 until Thread.list.one?
      GC.start
      p %i[Hold Lease AcquireCall].map { ObjectSpace.each_object(Lockstead.const_get(_1)).count }.max < 15
    RUBY
    assert_equal "true\n", said
  end
end
