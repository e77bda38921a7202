# frozen_string_literal: true

module Lockstead
  # A semaphore: a limited number of places, and a FIFO queue for them. Any object can stand for a caller.
  #
  # Only background threads may use it. They hold back interrupts, so each place that they take is also given back.
  class AdmissionSemaphore # :nodoc:
    # For the semaphore of a lock: when a node last refused a Waiters#try_once.
    attr_accessor :refused_at

    # The block says how many places there are at the moment.
    def initialize(&size)
      @size = size
      @mutex = Mutex.new
      @pid = nil
    end

    # Returns true if +member+ has got a place at once. Otherwise it is queued, and the block runs when it has its turn:
    # in another thread, and under the mutex. The member has a place if the block returns a true value.
    def enter(member, &admit)
      synchronize do
        next @placed[member] = true if @queue.empty? && room?

        @queue[member] = admit
        false
      end
    end

    # Takes +member+ out of the queue. Returns whether it was still there.
    def withdraw(member) = synchronize { !@queue.delete(member).nil? }

    # Takes +member+ out, whether it is queued or has a place. The block runs before such a place is passed on,
    # under the mutex, and is told whether anybody is queued.
    def leave(member)
      synchronize do
        @queue.delete(member)
        yield !@queue.empty? if @placed.delete(member) && block_given?
        while room? && !@queue.empty?
          first, admit = @queue.shift
          @placed[first] = true if admit.call
        end
      end
    end

    def queue? = synchronize { !@queue.empty? }
    def full? = synchronize { !room? }
    def empty? = synchronize { @placed.empty? }

    private

    def room? = @placed.size < @size.call

    # A forked child has none of its parent's callers. Ruby itself unlocks the mutex there.
    def synchronize
      @mutex.synchronize do
        reset if @pid != Process.pid
        yield
      end
    end

    def reset
      @pid = Process.pid
      @placed = {}.compare_by_identity
      @queue = {}.compare_by_identity
    end
  end
  private_constant :AdmissionSemaphore
end
