# frozen_string_literal: true

module Lockstead
  # The threads in which the client does its work.
  #
  # A caller's thread can be interrupted at any instruction: by Timeout.timeout, Thread#raise or Thread#kill, and by a
  # trap handler, which Thread.handle_interrupt does not hold back. A trap handler may not lock a Mutex either. So a
  # caller's thread only starts one of these threads and waits for it. All mutexes and sockets are used in here.
  #
  # These threads hold back all interrupts, so a release that has begun is finished even if the program ends.
  module Background # :nodoc:
    # Masks for Thread.handle_interrupt. Ruby looks for interrupts at every branch and return. So an +ensure+ is only
    # safe from a further one if that call, with a constant mask, is the first thing that it does.
    DEFER = { Object => :never }.freeze
    ALLOW = { Object => :immediate }.freeze
    # A trap handler can't wait on a condition variable. It looks again after so many seconds.
    TRAP_NAP = 0.01
    # A fork ends these threads, and wakes nobody who waits for them. So a caller looks again after so many seconds.
    # With short naps, a thousand callers would take the CPU from those that have work to do.
    FORK_NAP = 5
    # For how long new tries are started once the program has ended, in seconds.
    EXIT_MAX = 3
    FORKED = 'the process was forked during the call, which goes on only in the parent'

    # Stops a try or a watch. Unlike Thread#kill, an error makes Net::HTTP close a socket that is still connecting.
    class Closed < StandardError; end

    class << self
      # Runs the block in a new thread and returns that thread. Returns nil, without running the block, if Ruby starts
      # no more threads, as at the end of the program.
      def thread(&block)
        # A new thread inherits the mask.
        Thread.handle_interrupt(DEFER) do
          Thread.new do
            # From outside, the thread may have ended already, and naming it then can crash Ruby 3.1.
            Thread.current.name = 'lockstead'
            block.call
          end
        end
      rescue ThreadError
        nil
      end

      # As +thread+, but the block runs in this thread if there can be no other.
      def start(&block)
        started = thread(&block)
        Thread.handle_interrupt(DEFER) { block.call } unless started
        started
      end

      # Returns what the block returns, or raises what it raises. If the caller is interrupted, the block goes on.
      def run(&)
        task = BackgroundTask.new(&)
        started = start { task.call unless task.inherited? }
        nil until started.nil? || started.join(FORK_NAP)
        task.value
      end

      # Lets a caller's thread sleep until +condition+ is broadcast, for +seconds+ at most, unless the block says that
      # the wait is over. A broadcast that is made without +mutex+ may be missed, which costs one nap.
      def nap(condition, seconds, mutex = Mutex.new)
        return sleep([seconds, TRAP_NAP].min) if in_trap?

        mutex.synchronize { condition.wait(mutex, seconds) unless yield }
      end

      # Lets Thread#raise and the end of the program stop the block.
      def interruptible(&) = Thread.handle_interrupt(ALLOW, &)

      # Whether the program has ended, and Ruby only waits for the remaining threads.
      def exiting? = !Thread.main.alive?

      # Whether this code runs in a trap handler. Ruby has no direct way to ask.
      def in_trap?
        Mutex.new.synchronize { false }
      rescue ThreadError
        true
      end
    end
  end
  private_constant :Background
end
