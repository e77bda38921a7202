# frozen_string_literal: true

module Lockstead
  # A wake-up signal for one background thread. A signal is remembered until the next wait.
  class Waker # :nodoc:
    # The longest sleep, in seconds: timers stand still while the machine is suspended.
    SLEEP_MAX = 1

    def initialize
      @mutex = Mutex.new
      @condition = ConditionVariable.new
      @woken = false
      @cancelled = false
    end

    def wake
      @mutex.synchronize do
        @woken = true
        @condition.signal
      end
    end

    # Sleeps until +wake+ is called, or the clock shows +time+. It may return earlier.
    def wait_until(time)
      @mutex.synchronize do
        left = time - Lockstead.now
        @condition.wait(@mutex, [left, SLEEP_MAX].min) if left.positive? && !@woken
        @woken = false
      end
    end

    # Tells the thread that its caller no longer waits for it. Any thread may call this, also in a trap handler.
    def cancel
      @cancelled = true
      Background.start { wake }
    end

    def cancelled? = @cancelled
  end
  private_constant :Waker
end
