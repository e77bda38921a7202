# frozen_string_literal: true

module Lockstead
  # The way of one acquire through the Admission: first the line of its lock if it may wait, and then that of all
  # acquires. Only +run+ is for the caller's thread.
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

    # With +may_skip+, an acquire doesn't queue if the line of its lock is full: see +skipped?+.
    def initialize(admission, may_skip: false)
      @admission = admission
      @may_skip = may_skip
      @line = admission.acquires
      @pid = Process.pid
      @mutex = Mutex.new
      @ended = ConditionVariable.new
    end

    # As Background.run, once there is a place. Raises Unavailable if there is none shortly before +give_up+.
    #
    # The time that the LagMeter excuses doesn't count, so the block gets the new time to give up. An acquire that
    # may wait has the +key+ of its line among the Waiters, a +wait_end+, and the list of its caller's +holds+.
    def run(give_up, key: nil, wait_end: nil, holds: nil)
      @key = key
      @holds = holds if holds&.match?(/\d/)
      errand = Errand.new do
        yield give_up + excused
      ensure
        close
      end
      unless Background.run { enter(errand) }
        await_turn(errand, wait_end) if key && !skipped?
        await_place(errand, give_up)
      end
      errand.value
    end

    # Whether the client had many acquires open when this one came.
    def busy? = @busy

    # Whether the acquire has gone past the full line of its lock. It must not wait at a node then.
    def skipped? = @skipped

    # Starts the clock. A wait for an earlier release is no slow answer.
    def begin_request
      @began = Lockstead.now
      @blocked_at_request = @admission.lag.blocked
    end

    # Gives up the place. Waiters at a node would otherwise block free locks.
    def begin_wait = @line.leave(self)

    # Keeps the trouble for the callers that are turned away.
    def note_trouble(trouble)
      @admission.trouble = trouble
      @admission.lag.note_trouble
    end

    # Gives up the place, because the lock was granted or found held.
    def note_answer(answer = nil)
      @line.leave(self) do |queued|
        @admission.limit.note_grant(answer.body) if answer && !answer.code
        @admission.limit.note_answer(@began, Lockstead.now, queued:, blocked: blocked_since(@blocked_at_request))
        @admission.trouble = nil
        @admission.lag.note_answer
      end
    end

    # Gives up the place, or leaves the queue. It may be called repeatedly.
    def close
      @admission.waiters.leave(@key, @holds, self) if @key
      @line.leave(self) do
        @admission.limit.halve_if_slow(@began, Lockstead.now, blocked_since(@blocked_at_request)) if @began
      end
      @admission.remove(self)
    end

    private

    def blocked_since(reading) = reading ? @admission.lag.blocked - reading : 0
    def excused = @blocked_at_arrival ? @admission.lag.excused_since(@blocked_at_arrival) : 0

    # Performs the errand if it need not queue, and returns whether it has.
    def enter(errand)
      @busy = @admission.add(self)
      if @key && @may_skip
        @skipped = !@admission.waiters.try_enter(@key, self)
      elsif @key
        return false unless @admission.waiters.enter(@key, self) { take_turn(errand) }
      end
      return false unless ask_for_place(errand)

      errand.call
      true
    end

    # Goes on from the line of the lock. Returns true.
    def take_turn(errand)
      start(errand) if ask_for_place(errand)
      true
    end

    # Returns whether a place was free. Otherwise the errand is started once it has one.
    def ask_for_place(errand)
      @blocked_at_arrival = @admission.lag.blocked
      @line.enter(self) { start(errand) }.tap { |placed| @admission.lag.start unless placed }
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

    # At the end of its wait a caller goes on without a turn, because only a node can say that the lock is held.
    def await_turn(errand, wait_end)
      await_pass(errand, wait_end) if @holds
      return if ends_before?(errand) { wait_end }

      Background.run { take_turn(errand) if @admission.waiters.withdraw(@key, self) }
    end

    # Nobody says when a pass becomes free, so the caller asks again after each nap.
    def await_pass(errand, wait_end)
      until Background.run { @admission.waiters.pass(@key, @holds, self) && take_turn(errand) }
        again = Lockstead.now + NAP
        return if again > wait_end || ends_before?(errand) { again }
      end
    end

    def await_place(errand, give_up)
      leave_at = [give_up - ANSWER_TIME, Lockstead.now + Admission::QUEUE_TIME_MIN].max
      return if ends_before?(errand) { leave_at + excused }

      Background.run { turn_away }
      ends_before?(errand) { Float::INFINITY } # It has a place.
    end

    # Sleeps until the errand has ended, or until the time that the block gives.
    def ends_before?(errand)
      until errand.ended? || @pid != Process.pid
        left = yield - Lockstead.now
        if @left_to_caller
          Background.run { errand.call }
        elsif left.positive?
          Background.nap(@ended, left.clamp(LagMeter::TICK, NAP), @mutex) { errand.ended? || @left_to_caller }
        else
          return false
        end
      end
      true
    end

    def turn_away
      return unless @line.withdraw(self)

      close
      raise @admission.unsent('acquires')
    end
  end
  private_constant :Ticket
end
