# frozen_string_literal: true

require_relative 'test_case'

# Timeouts, signals and the end of the program.
class InterruptionTest < TestCase
  def test_no_lock_is_left_behind_wherever_an_interruption_strikes
    last = (1..).find { |step| !strike_at(step) { @client.lock("x#{step}") { nil } } }
    assert_operator last, :>, 20
    eventually('the client is idle') { idle? }
    assert_empty @node.locks
  end

  def test_no_lock_is_left_behind_by_several_interruptions_at_once
    @node.intercept { |_, fields, perform| perform.call && :silence if fields[:wait_ms]&.positive? }
    (2..6).each do |count|
      thread = Thread.new do
        Thread.current.report_on_exception = false
        @client.lock('x', wait: 60) { nil }
      end
      eventually('the lock is granted') { @node.locks.any? }
      count.times { thread.raise(Strike) }
      eventually('the lock is given back') { @node.locks.empty? }
    end
  end

  def test_a_lock_is_not_kept_if_its_thread_is_killed
    begun = Queue.new
    thread = Thread.new { @client.lock('x', keep: 60) { (begun << true) && sleep } }
    begun.pop
    thread.kill.join
    assert_empty @node.locks
  end

  def test_a_lock_is_not_kept_if_its_block_times_out
    assert_raises(Timeout::Error) { @client.lock('x', keep: 60) { Timeout.timeout(0.01) { sleep } } }
    assert_empty @node.locks
  end

  def test_an_interrupted_wait_gives_back_what_was_granted_even_if_the_program_ends
    @node.intercept { |_, fields, perform| perform.call && :silence if fields[:wait_ms]&.positive? }
    program("trap('TERM') { exit }; client.lock('x', wait: 60) { puts 'ran' }") do |pid|
      eventually('the lock is granted') { @node.locks.any? }
      Process.kill('TERM', pid)
    end
    assert_empty @node.locks
  end

  def test_an_interrupted_acquire_leaves_the_lock_of_an_owner
    @node.intercept { |_, fields, perform| perform.call && :silence if fields[:wait_ms]&.positive? }
    thread = Thread.new { @client.lock('x', owner: 'me', wait: 60) }
    eventually('the lock is granted') { @node.locks.any? }
    token = Lockstead::Client.new(@node.url).acquire_as('x', 'me')
    thread.kill.join
    eventually('the client is idle') { idle? }
    assert_equal token, @node.locks.dig('x', :token)
  end

  def test_an_exit_because_of_a_signal_is_not_a_success
    ["trap('TERM') { exit }", "trap('TERM', 'EXIT')", "trap('TERM') { Thread.new { exit } }", ''].each do |handler|
      said = program(<<~RUBY)
        #{handler}
        client.lock('x', keep: 60) do
          puts 'begun'
          Process.kill('TERM', Process.pid)
          sleep
        rescue SignalException
          exit
        end
      RUBY
      assert_equal ["begun\n", {}], [said, @node.locks], handler
    end
  end

  def test_an_exit_that_another_thread_raises_in_the_work_is_not_a_success
    said = program(<<~RUBY)
      begun = Queue.new
      worker = Thread.new { client.lock('x', keep: 60) { begun.push(true) && sleep } }
      puts begun.pop
      worker.raise(SystemExit)
      worker.join
    RUBY
    assert_equal ["true\n", {}], [said, @node.locks]
  end

  def test_a_signal_that_the_work_survives_does_not_spoil_its_exit
    program("trap('HUP') { nil }; client.lock('x', keep: 60) { Process.kill('HUP', Process.pid); exit }")
    assert @node.locks['x'][:done]
  end

  def test_every_call_works_in_a_trap_handler
    said = program(<<~RUBY)
      require 'rubygems' # Logger is a gem since Ruby 4.0.
      require 'logger'
      logger = Logger.new(File.open(File::NULL, 'w'))
      lock = client.lock('x')
      trap('TERM') do
        p lock.held?, lock.wait_until_lost(0.02), lock.release, lock.lost_reason
        other = Lockstead::Client.new(#{@node.url.inspect}, logger:)
        p other.lock('y') { other.list.count }, other.release('z', other.acquire('z'))
        exit
      end
      Process.kill('TERM', Process.pid)
      sleep
    RUBY
    assert_equal %w[true false nil nil 2 nil], said.split
    assert_empty @node.locks
  end

  def test_the_end_of_the_program_releases_the_locks_of_its_threads
    assert_empty program("begun = Queue.new; Thread.new { client.lock('x') { (begun << 1) && sleep } }; begun.pop")
    assert_includes @node.calls, 'release'
    assert_empty @node.locks
  end
end
