# frozen_string_literal: true

module Lockstead
  # The cancel of an acquire is sent here, and goes to the CleanupQueue if no node answers in time.
  #
  # The open copies of one request id may get a lock that no caller knows of. A cancel ends them. But a grant with an
  # owner stays: another program with that owner may have got it too, and count on it.
  #
  # Only background threads may use it.
  class CleanupCancel # :nodoc:
    # A cancel is awaited for so many seconds and four round trips, because the program may end next.
    WAIT_MIN = 0.5

    # Whether the leader keeps a place in the queue for the next poll.
    attr_writer :has_place

    def initialize(cluster, queue)
      @cluster = cluster
      @queue = queue
      @unsure = @has_place = false
    end

    # Takes in what a RetryLoop that has ended leaves open.
    def note(call)
      @unsure = true if call.unsure?
    end

    # For an acquire with these +fields+ that has succeeded. Nobody renews the lock meanwhile.
    def cancel_except(fields, grant)
      cancel(fields, grant.body[:fence], [wait, (grant.deadline - Lockstead.now) / 8].min) if @unsure
    end

    # For an acquire that has failed, or that was +granted+ a lock which nobody uses. Its id must not be used again.
    def cancel_all(fields, granted: false)
      cancel(fields, nil, wait) if granted || @unsure || @has_place
    end

    private

    def wait = [WAIT_MIN + (4 * @cluster.endpoints.map { _1.round_trip.to_f }.max), Request::GRACE].min

    def cancel(fields, except_fence, seconds)
      request = Request.cancel(fields, except_fence)
      @queue.add(request) unless ask_in_turn(Lockstead.now + seconds, request)
    end

    # Returns nil if there is no answer.
    def ask_in_turn(limit, request)
      @cluster.admission.release(limit, queue_time_min: 0) { ask_until(limit, request) }
    rescue Unavailable
      nil
    end

    # The cleanup queue stops when the program ends. The cancel then goes on for as long as any other call does.
    def ask_until(limit, request)
      waker = Waker.new
      call = RetryLoop.new(@cluster, request, waker, give_up: Float::INFINITY, hedge_delay: wait / 2)
      until (answer = call.advance) || (Lockstead.now >= limit && !Background.exiting?)
        waker.wait_until(Background.exiting? ? call.wake_at : [call.wake_at, limit].min)
      end
      answer
    ensure
      call&.close
    end
  end
  private_constant :CleanupCancel
end
