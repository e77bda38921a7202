# frozen_string_literal: true

module Lockstead
  # The time in which the program was blocked: it was stopped, or its own work kept the GVL. A thread takes a sample
  # after each short sleep, and a sleep that takes too long is a stall. All times are in seconds.
  #
  # 1. Readers take no mutex, because they may run in a trap handler. So a Sample is only ever replaced as a whole.
  # 2. A stall counts at once, even if the reader runs before the sampling thread does.
  class AdmissionStalls # :nodoc:
    # The sleep between two samples. A sample may be late by as much without counting as a stall.
    TICK = 0.01

    # The sum of the stalls so far, when the next sample is due (nil if none follows), and the process that took it.
    Sample = Struct.new(:blocked, :next_due, :pid)

    # After +start+, it measures for as long as the block returns true.
    def initialize(&needed)
      @needed = needed
      @mutex = Mutex.new
      @thread = nil
      @sample = Sample.new(0, nil, nil)
      # It is nil unless there is an outage.
      @blocked_before_outage = nil
      @longest_stall_in_outage = 0
    end

    # The sum of all stalls, including the current one.
    def blocked
      sample = @sample
      sample.blocked + stall_since(sample)
    end

    # The time that a caller gets back, if +blocked+ was +before+ when it was queued.
    def excused_since(before) = [excusable - before, 0].max

    # Begins an outage, which lasts until the next answer.
    def note_trouble
      return if outage?

      @longest_stall_in_outage = 0
      @blocked_before_outage = blocked
    end

    def note_answer = @blocked_before_outage = nil

    # Only for background threads.
    def start
      @mutex.synchronize { @thread = Background.thread { sleep(TICK) while take_sample } unless sampling? }
    end

    private

    def outage? = !@blocked_before_outage.nil?
    def sampling? = @thread&.alive?
    def sample_again? = @needed.call && !Background.exiting?

    # A forked child has its parent's last sample, but not the thread that would take the next one.
    def next_sample_expected?(sample) = sample.next_due && sample.pid == Process.pid && sampling?

    # Like +blocked+, but of the stalls in an outage it has only the longest. Without an answer, a queued caller would
    # time out in a program that runs, too. Only one stall may have hidden an answer. All count again once one comes.
    def excusable
      before_outage = @blocked_before_outage # Another thread may end the outage meanwhile.
      return blocked unless before_outage

      longest_stall = [@longest_stall_in_outage, stall_since(@sample)].max
      [blocked, before_outage + longest_stall].min
    end

    def stall_since(sample)
      return 0 unless next_sample_expected?(sample)

      lateness = Lockstead.now - sample.next_due
      lateness > TICK ? lateness : 0
    end

    # Returns whether another sample follows.
    def take_sample
      @mutex.synchronize do
        next_due = Lockstead.now + TICK if sample_again?
        @longest_stall_in_outage = [@longest_stall_in_outage, stall_since(@sample)].max
        # A new sample ends the stall, so the line above must measure it first.
        @sample = Sample.new(blocked, next_due, Process.pid)
        @thread = nil unless next_due
        !next_due.nil?
      end
    end
  end
  private_constant :AdmissionStalls
end
