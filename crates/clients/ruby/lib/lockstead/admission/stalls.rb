# frozen_string_literal: true

module Lockstead
  # The time in which the program was blocked: it was stopped, or its own work kept the GVL. That shows as a sleep that
  # takes too long. All times are in seconds.
  class AdmissionStalls # :nodoc:
    # How often the meter checks that the program runs. A check may be late by as much without counting.
    TICK = 0.01

    # After +start+, it measures for as long as the block says.
    def initialize(&needed)
      @needed = needed
      @mutex = Mutex.new
      @thread = nil
      # The sum up to the last check, when the next one is due, and in which process. They change together.
      @state = [0, nil, nil]
      # The sum at the first trouble since the last answer, and the longest stall since then.
      @before_outage = Float::INFINITY
      @longest_stall = 0
    end

    # The sum so far. Any thread may ask, also in a trap handler.
    def blocked
      state = @state
      state.first + stall(state)
    end

    # The blocked time that a caller gets back, if it was queued at the sum +before+. An outage would fail the caller
    # anyway, so it excuses only its longest stall. A node may have answered during that one.
    def excused_since(before)
      excused = [blocked, @before_outage + [@longest_stall, stall(@state)].max].min
      [excused - before, 0].max
    end

    # Begins an outage, which lasts until the next answer.
    def note_trouble
      return if @before_outage.finite?

      @longest_stall = 0
      @before_outage = blocked
    end

    def note_answer = @before_outage = Float::INFINITY

    # Only for background threads.
    def start
      @mutex.synchronize { @thread = Background.thread { sleep(TICK) while check } unless @thread&.alive? }
    end

    private

    # For how long the program has been blocked since the last check.
    def stall(state)
      _, due, pid = state
      late = due && pid == Process.pid && @thread&.alive? ? Lockstead.now - due : 0
      late > TICK ? late : 0
    end

    # Returns nil if the thread is to end.
    def check
      @mutex.synchronize do
        due = Lockstead.now + TICK if @needed.call && !Background.exiting?
        @longest_stall = [@longest_stall, stall(@state)].max
        @state = [blocked, due, Process.pid]
        @thread = nil unless due
        due
      end
    end
  end
  private_constant :AdmissionStalls
end
