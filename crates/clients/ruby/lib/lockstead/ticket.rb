# frozen_string_literal: true

module Lockstead
  # The way of one acquire through the Admission. Only +run+ is for the caller's thread.
  #
  # 1. A queued acquire has no thread of the client. Its caller sleeps, and watches the time.
  # 2. Whoever passes a place on starts the thread that uses it, and that thread gives it back. So no place depends on a
  #    caller, which may be interrupted at any instruction, or be a fiber that is never resumed.
  class Ticket # :nodoc:
    # A place would be wasted on an acquire that has less time left than this, in seconds.
    ANSWER_TIME = 1
    # The longest sleep of a queued caller, in seconds. Only then does it notice a fork, or that the machine was
    # suspended. With short naps, a thousand callers would take the CPU from those that have a place.
    NAP = 5

    def initialize(admission)
      @admission = admission
      @line = admission.acquires
      @pid = Process.pid
      @mutex = Mutex.new
      @ended = ConditionVariable.new
    end

    # As Background.run, once there is a place. Raises Unavailable if there is none shortly before +give_up+.
    def run(give_up)
      errand = Errand.new do
        yield
      ensure
        close
      end
      await(errand, give_up) unless Background.run { enter(errand) }
      errand.value
    end

    # Whether the client had many acquires open when this one came.
    def busy? = @busy

    # Starts the clock. A wait for an earlier release is no slow answer.
    def begin_request = @began = Lockstead.now

    # Gives up the place. Waiters at a node would otherwise block free locks.
    def begin_wait = @line.leave(self)

    # Keeps the trouble for the callers that are turned away.
    def note_trouble(trouble) = @admission.trouble = trouble

    # Gives up the place, because the lock was granted or found held.
    def note_answer(answer = nil)
      @line.leave(self) do |queued|
        @admission.limit.note_grant(answer.body) if answer && !answer.code
        @admission.limit.note_answer(@began, Lockstead.now, queued:)
        @admission.trouble = nil
      end
    end

    # Gives up the place, or leaves the queue. It may be called repeatedly.
    def close
      @line.leave(self) { @admission.limit.halve_if_slow(@began, Lockstead.now) if @began }
      @admission.remove(self)
    end

    private

    # Performs the errand if a place is free, and returns whether it has.
    def enter(errand)
      @busy = @admission.add(self)
      return false unless @line.enter(self) { start(errand) }

      errand.call
      true
    end

    # Returns the thread. If Ruby starts no more threads, the caller performs the errand itself, without a place.
    def start(errand)
      thread = Background.thread do
        errand.call
      ensure
        # This comes last, because a trap handler may have stopped the caller while it has the mutex.
        @mutex.synchronize { @ended.broadcast }
      end
      return thread if thread

      @left_to_caller = true
      @ended.broadcast
      nil
    end

    def await(errand, give_up)
      leave_at = [give_up - ANSWER_TIME, Lockstead.now + Admission::QUEUE_TIME_MIN].max
      until errand.ended? || @pid != Process.pid
        left = leave_at - Lockstead.now
        if @left_to_caller
          Background.run { errand.call }
        elsif left.positive?
          Background.nap(@ended, [left, NAP].min, @mutex) { errand.ended? || @left_to_caller }
        else
          Background.run { turn_away }
          leave_at = Float::INFINITY # It got a place at the last moment.
        end
      end
    end

    def turn_away
      return unless @line.withdraw(self)

      close
      raise @admission.unsent('acquires')
    end
  end
  private_constant :Ticket
end
