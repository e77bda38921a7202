# frozen_string_literal: true

module Lockstead
  # The clean-up for one request id, whose tries may get a lock that no caller knows of. A cancel ends them. An older
  # cluster refuses that, so there their grants are found and released.
  #
  # Only background threads may use it.
  class Leftovers # :nodoc:
    # A cancel is awaited for so many seconds and four round trips, because the program may end next.
    WAIT_MIN = 0.5

    # Whether the leader keeps a place in the queue for the next poll.
    attr_writer :has_place

    def initialize(cluster)
      @cluster = cluster
      @grants = []
      @unsure = @has_place = false
    end

    # Takes in what a Call that has ended leaves open.
    def note(call)
      @unsure ||= call.unsure?
      @grants.concat(call.other_answers.reject(&:code))
    end

    # For an acquire with these +fields+ that has succeeded. Nobody renews the lock meanwhile.
    def cancel_except(fields, grant)
      return unless @unsure

      fence = grant.body[:fence]
      cancel(fields, fence, [wait, (grant.deadline - Lockstead.now) / 8].min) { release_grants(fence) }
    end

    # For an acquire that has failed, or whose grant is +unused+. Its id must not be used again.
    def cancel_all(fields, unused = nil)
      return unless unused || @unsure || @has_place

      @grants << unused if unused
      cancel(fields, nil, wait) do
        search(fields) if @unsure && !unused
        release_grants(nil)
      end
    end

    private

    def wait = [WAIT_MIN + (4 * @cluster.endpoints.map { _1.round_trip.to_f }.max), Call::GRACE].min

    # The block takes the place of a cancel that is refused. But a grant with an owner stays: another program with that
    # owner may have got it too, and count on it.
    def cancel(fields, except_fence, seconds, &give_back)
      give_back = nil if fields[:owner]
      limit = Lockstead.now + seconds
      request = Request.cancel(fields, except_fence)
      answer = ask_in_turn(limit, request)
      if answer.nil?
        @cluster.chores.add(request, &give_back)
      elsif answer.code && give_back
        Background.start(&give_back)&.join([limit - Lockstead.now, 0].max)
      end
    end

    # Returns nil if there is no answer.
    def ask_in_turn(limit, request)
      @cluster.admission.release(limit, queue_time_min: 0) { ask_until(limit, request) }
    rescue Unavailable
      nil
    end

    # A program that is ending does no more chores, so the call goes on for as long as any other does then.
    def ask_until(limit, request)
      bell = Bell.new
      call = Call.new(@cluster, request, bell, give_up: Float::INFINITY, patience: wait / 2)
      until (answer = call.advance) || (Lockstead.now >= limit && !Background.exiting?)
        bell.wait_until(Background.exiting? ? call.wake_at : [call.wake_at, limit].min)
      end
      answer
    ensure
      call&.close
    end

    # Finds a grant whose answer is missing: the same request gets it again.
    def search(fields)
      answer = ask(Request.find_grant(fields))
      @grants << answer if answer && !answer.code
    end

    def release_grants(kept_fence)
      @grants.map(&:body).uniq { _1[:fence] }.each do |grant|
        ask(Request.release(grant[:name], grant[:token])) unless grant[:fence] == kept_fence
      end
    end

    def ask(request)
      @cluster.call_in_turn(request)
    rescue Error => e
      @cluster.log.debug("a lock could not be given back, and ends with its TTL: #{e.message}")
      nil
    end
  end
  private_constant :Leftovers
end
