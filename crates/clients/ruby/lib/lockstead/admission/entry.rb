# frozen_string_literal: true

module Lockstead
  # The way of one acquire through the Admission: first the semaphore of its lock if it may wait, and then that of
  # all acquires. Only +run+ is for the caller's thread.
  #
  # 1. A queued acquire has no thread of the client. Its caller sleeps, and watches the time.
  # 2. Whoever passes a place on starts the thread that uses it, and that thread gives it back. So no place depends on a
  #    caller, which may be interrupted at any instruction, or be a fiber that is never resumed.
  class AdmissionEntry # :nodoc:
    # A place would be wasted on an acquire that has less time left than this, in seconds.
    ANSWER_TIME = 1
    # The longest sleep of a queued caller, in seconds. Only then does it notice a fork, or that the machine was
    # suspended. With short naps, a thousand callers would take the CPU from those that have a place.
    NAP = 5

    # With +may_skip+, an acquire doesn't queue if the semaphore of its lock is full: see +skipped?+.
    def initialize(admission, may_skip: false)
      @admission = admission
      @may_skip = may_skip
      @semaphore = admission.acquires
      @pid = Process.pid
      @mutex = Mutex.new
      @ended = ConditionVariable.new
    end

    # As Background.run, once there is a place. Raises Unavailable if there is none shortly before +give_up+.
    #
    # The time that the AdmissionStalls excuses doesn't count, so the block gets the new time to give up. An acquire
    # that may wait has the +key+ of its lock among the Waiters, a +wait_end+, and the list of its caller's +holds+.
    def run(give_up, key: nil, wait_end: nil, holds: nil)
      @key = key
      @holds = holds if holds&.match?(/\d/)
      task = BackgroundTask.new do
        yield give_up + excused
      ensure
        close
      end
      unless Background.run { enter(task) }
        await_turn(task, wait_end) if key && !skipped?
        await_place(task, give_up)
      end
      task.value
    end

    # Whether the client had many acquires open when this one came.
    def busy? = @busy

    # Whether the acquire has gone past the full semaphore of its lock. It must not wait at a node then.
    def skipped? = @skipped

    # Starts the clock. A wait for an earlier release is no slow answer.
    def begin_request
      @began = Lockstead.now
      @blocked_at_request = @admission.stalls.blocked
    end

    # Gives up the place. Waiters at a node would otherwise block free locks.
    def begin_wait = @semaphore.leave(self)

    # Keeps the trouble for the callers that are turned away.
    def note_trouble(trouble)
      @admission.trouble = trouble
      @admission.stalls.note_trouble
    end

    # Gives up the place, because the lock was granted or found held.
    def note_answer(answer = nil)
      @semaphore.leave(self) do |queued|
        @admission.limit.note_grant(answer.body) if answer && !answer.code
        @admission.limit.note_answer(@began, Lockstead.now, queued:, blocked: blocked_since(@blocked_at_request))
        @admission.trouble = nil
        @admission.stalls.note_answer
      end
    end

    # Gives up the place, or leaves the queue. It may be called repeatedly.
    def close
      @admission.waiters.leave(@key, @holds, self) if @key
      @semaphore.leave(self) do
        @admission.limit.halve_if_slow(@began, Lockstead.now, blocked_since(@blocked_at_request)) if @began
      end
      @admission.remove(self)
    end

    private

    def blocked_since(reading) = reading ? @admission.stalls.blocked - reading : 0
    def excused = @blocked_at_arrival ? @admission.stalls.excused_since(@blocked_at_arrival) : 0

    # Performs the task if it need not queue, and returns whether it has.
    def enter(task)
      @busy = @admission.add(self)
      if @key && @may_skip
        @skipped = !@admission.waiters.try_enter(@key, self)
      elsif @key
        return false unless @admission.waiters.enter(@key, self) { take_turn(task) }
      end
      return false unless ask_for_place(task)

      task.call
      true
    end

    # Goes on from the semaphore of the lock. Returns true.
    def take_turn(task)
      start(task) if ask_for_place(task)
      true
    end

    # Returns whether a place was free. Otherwise the task is started once it has one.
    def ask_for_place(task)
      @blocked_at_arrival = @admission.stalls.blocked
      @semaphore.enter(self) { start(task) }.tap { |placed| @admission.stalls.start unless placed }
    end

    # Returns the thread. If Ruby starts no more threads, the caller performs the task itself, without a place.
    def start(task)
      thread = Background.thread do
        task.call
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
    def await_turn(task, wait_end)
      await_pass(task, wait_end) if @holds
      return if ends_before?(task) { wait_end }

      Background.run { take_turn(task) if @admission.waiters.withdraw(@key, self) }
    end

    # Nobody says when a pass becomes free, so the caller asks again after each nap.
    def await_pass(task, wait_end)
      until Background.run { @admission.waiters.pass(@key, @holds, self) && take_turn(task) }
        again = Lockstead.now + NAP
        return if again > wait_end || ends_before?(task) { again }
      end
    end

    def await_place(task, give_up)
      leave_at = [give_up - ANSWER_TIME, Lockstead.now + Admission::QUEUE_TIME_MIN].max
      return if ends_before?(task) { leave_at + excused }

      Background.run { turn_away }
      ends_before?(task) { Float::INFINITY } # It has a place.
    end

    # Sleeps until the task has ended, or until the time that the block gives.
    def ends_before?(task)
      until task.ended? || @pid != Process.pid
        left = yield - Lockstead.now
        if @left_to_caller
          Background.run { task.call }
        elsif left.positive?
          Background.nap(@ended, left.clamp(AdmissionStalls::TICK, NAP), @mutex) { task.ended? || @left_to_caller }
        else
          return false
        end
      end
      true
    end

    def turn_away
      return unless @semaphore.withdraw(self)

      close
      raise @admission.unsent('acquires')
    end
  end
  private_constant :AdmissionEntry
end
