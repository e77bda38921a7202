# frozen_string_literal: true

module Lockstead
  # The bounds on the calls that a client has under way. Further callers queue here, in order, where they cost no
  # connection. Only for background threads.
  #
  # Acquires have one semaphore. Releases and cancels have another, so they never wait for an acquire. Renewals have
  # none.
  class Admission # :nodoc:
    # A client with more acquires open than this is busy.
    QUIET_ACQUIRES_MAX = 8
    # Even a call without a timeout may queue for so many seconds.
    QUEUE_TIME_MIN = 1
    RELEASE_PLACES_MIN = 64

    # The mutex of +acquires+ guards the changes of +limit+.
    attr_reader :acquires, :limit
    attr_reader :stalls, :waiters
    # The latest trouble of an acquire since the last answer, in words.
    attr_writer :trouble

    def initialize
      @limit = AdmissionLimit.new
      @acquires = AdmissionSemaphore.new { @limit.size }
      @stalls = AdmissionStalls.new { @acquires.queue? }
      @waiters = Waiters.new
      # With more places than the acquires have, releases keep up with the grants.
      @releases = AdmissionSemaphore.new { [2 * @limit.size, RELEASE_PLACES_MIN].max }
      @mutex = Mutex.new
      @pid = @trouble = nil
    end

    # Counts an acquire as open: it is queued here, has a place, or waits at a node. Returns whether the client is busy.
    def add(entry)
      open_entries do |entries|
        entries[entry] = true
        entries.size > QUIET_ACQUIRES_MAX
      end
    end

    def remove(entry) = open_entries { |entries| entries.delete(entry) }

    # Yields when there is a place for a release, or for a cancel. The block gets the time to give up.
    def release(give_up, queue_time_min: QUEUE_TIME_MIN)
      waker = Waker.new
      placed = false
      admit = proc do
        placed = true
        waker.wake
        true
      end
      unless @releases.enter(waker, &admit)
        give_up = queue_release(waker, [give_up, Lockstead.now + queue_time_min].max) { placed }
      end
      yield give_up
    ensure
      @releases.leave(waker)
    end

    # The error for a caller that is turned away. +calls+ names those before it.
    def unsent(calls)
      trouble = @trouble
      Unavailable.new('nothing was sent, because the cluster is overloaded or down: it has not kept up with the ' \
                      "earlier #{calls} of this client#{" (#{trouble})" if trouble}")
    end

    private

    # Waits until the block says that there is a place. Returns +give_up+, which the end of the program brings forward.
    def queue_release(waker, give_up)
      until yield
        give_up = [give_up, Lockstead.now + Background::EXIT_MAX].min if Background.exiting?
        raise unsent('releases') if Lockstead.now >= give_up && @releases.withdraw(waker)

        waker.wait_until(give_up)
      end
      give_up
    end

    # A forked child has none of its parent's acquires.
    def open_entries
      @mutex.synchronize do
        @open = {}.compare_by_identity if @pid != Process.pid
        @pid = Process.pid
        yield @open
      end
    end
  end
  private_constant :Admission
end
