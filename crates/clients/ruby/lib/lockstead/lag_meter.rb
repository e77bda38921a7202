# frozen_string_literal: true

module Lockstead
  # The time in which the program was blocked: it was stopped, or its own work kept the GVL. That shows as a sleep that
  # takes too long. All times are in seconds.
  class LagMeter # :nodoc:
    # How often the meter checks that the program runs. A check may be late by as much without counting.
    TICK = 0.01

    # After +start+, it measures for as long as the block says.
    def initialize(&needed)
      @needed = needed
      @mutex = Mutex.new
      @thread = nil
      # The sum up to the last check, when the next one is due, and in which process. They change together.
      @state = [0, nil, nil]
    end

    # The sum so far. Any thread may ask, also in a trap handler.
    def blocked
      before, due, pid = @state
      late = due && pid == Process.pid && @thread&.alive? ? Lockstead.now - due : 0
      late > TICK ? before + late : before
    end

    # Only for background threads.
    def start
      @mutex.synchronize { @thread = Background.thread { sleep(TICK) while check } unless @thread&.alive? }
    end

    private

    # Returns nil if the thread is to end.
    def check
      @mutex.synchronize do
        due = Lockstead.now + TICK if @needed.call && !Background.exiting?
        @state = [blocked, due, Process.pid]
        @thread = nil unless due
        due
      end
    end
  end
  private_constant :LagMeter
end
