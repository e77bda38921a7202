# frozen_string_literal: true

require_relative 'test_case'

# The clock on Linux. Each test replaces the system's clocks in a program of its own.
class ClockTest < TestCase
  def setup
    super
    skip 'needs the clocks of Linux' unless RUBY_PLATFORM.include?('linux')
  end

  # The clocks stand still, except that each reading first takes the next number of seconds from +pauses+.
  FAKE_CLOCKS = <<~RUBY
    ids = [Process::CLOCK_BOOTTIME, Process::CLOCK_MONOTONIC, Process::CLOCK_MONOTONIC_RAW]
    clocks = ids.to_h { [_1, Process.clock_gettime(_1)] }
    pauses = []
    paused = 0
    fake = Module.new { define_method(:clock_gettime) { clocks.fetch(_1) + (paused += pauses.shift || 0) } }
    Process.singleton_class.prepend(fake)
  RUBY

  # NTP slows the clock, then the machine is suspended for a minute, and then NTP slows the clock again. At last,
  # both happen between two readings.
  def test_a_suspend_counts_and_hides_no_later_slewing
    said = program(FAKE_CLOCKS + <<~RUBY)
      [[11, 11, 12], [60, 0, 0], [11, 11, 12], [71, 11, 12]].each do |steps|
        before = Lockstead.now
        ids.zip(steps) { |id, step| clocks[id] += step }
        puts((Lockstead.now - before).round)
      end
    RUBY
    assert_equal %w[12 60 12 72], said.split
  end

  def test_a_switch_to_another_thread_between_two_readings_counts_once
    said = program(FAKE_CLOCKS + <<~RUBY)
      [[60], [0, 60], [0, 0, 60], [0, 0, 0, 60]].each do |seconds|
        before = Lockstead.now
        pauses = seconds
        Lockstead.now
        puts((Lockstead.now - before).round)
      end
    RUBY
    assert_equal %w[60 60 60 60], said.split
  end
end
