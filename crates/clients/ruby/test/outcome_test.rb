# frozen_string_literal: true

require_relative 'test_case'

# Blocks that return their work in place of doing it.
class OutcomeTest < TestCase
  def run_job(&) = @client.lock(new_name, schedule: '@daily', &)

  def test_work_that_has_not_run_fails_the_job
    undone = [Fiber.new { flunk }, -> { flunk }, method(:flunk)]
    undone.each { |work| assert_match(/no success/, assert_raises(ArgumentError) { run_job { work } }.message) }
    assert_equal ['failed'] * undone.size, results
  end

  def test_work_that_has_not_run_is_not_kept_but_a_plain_lock_may_return_it
    work = -> { flunk }
    assert_raises(ArgumentError) { @client.lock('x', keep: 60) { work } }
    assert_empty @node.locks
    assert_same work, @client.lock('x') { work }
  end

  def test_threads_are_joined_and_their_errors_fail_the_job
    start = lambda do
      Thread.new do
        Thread.current.report_on_exception = false
        raise IOError
      end
    end
    assert_raises(IOError) { run_job { start.call } }
    assert_raises(IOError) { run_job { [start.call] } }
    assert_equal 7, run_job { Thread.new { 7 } }.value
    assert_equal %w[failed failed done], results
  end

  def test_the_lock_outlasts_all_threads_even_if_one_fails
    failing = Thread.new do
      Thread.current.report_on_exception = false
      raise IOError
    end
    slow = nil
    assert_raises(IOError) do
      run_job { |lock| [failing, slow = Thread.new { lock.wait_until_lost(0.5) || lock.held? }] }
    end
    assert slow.value
  end

  def test_the_promises_and_tasks_of_gems_count_too
    said = program(<<~RUBY)
      module Concurrent; module Concern; module Obligation; end; end; end
      module Async; class Task; def wait = raise(IOError); end; end
      promise = Struct.new(:fulfilled?).include(Concurrent::Concern::Obligation)
      works = [promise.new(false), promise.new(true), Async::Task.new]
      (works + works.map { |work| [BasicObject.new, -> {}, work] }).each do |work|
        client.lock('x', schedule: '@daily') { work }
      rescue StandardError => e
        puts e.class
      end
    RUBY
    assert_equal [%w[ArgumentError IOError] * 2, %w[failed done failed] * 2], [said.split, results]
  end

  def test_a_lazy_enumerator_fails_the_job
    assert_raises(ArgumentError) { run_job { [1, 2].lazy.map { flunk } } }
    assert_equal %w[failed], results
  end

  def test_other_values_are_a_success_and_an_enumerator_gets_a_warning
    run_job { BasicObject.new }
    run_job { Fiber.new { nil }.tap(&:resume) }
    run_job { [1, 2].each.each_slice(2) { nil } }
    assert_equal %w[done done done], results
    eventually('the warning') { @log.warnings.grep(/Enumerator/).size == 1 }
  end
end
