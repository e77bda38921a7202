# frozen_string_literal: true

module Lockstead
  # The number of acquires that a client may have under way. Like TCP's congestion window, it grows while answers are
  # quick, and is halved when they are slow. All times are in seconds.
  class AdmissionLimit # :nodoc:
    SIZE_MIN = 16
    SIZE_FIRST = 64
    SIZE_MAX = 2048
    # One quick answer adds this, so the limit grows by a quarter in each round trip.
    STEP = 0.25
    # An answer may always take this long. That leaves room for a route that gets longer, and is well below the second
    # after which a request is sent again. On very long links, it may take 1.5 times as long as the quickest one.
    SLOW_FROM = 0.5
    # An answer may take this many commits more. On a slow disk it also waits for earlier ones, whatever the limit.
    COMMITS_PER_ANSWER = 3
    # The longest commit that counts. A repeated grant looks like a longer one.
    COMMIT_MAX = 0.4

    def initialize
      @size = SIZE_FIRST
      @quickest = nil
      @commit = 0
      @halved_at = -Float::INFINITY
    end

    def size = @size.floor

    # Takes in how long a commit takes: that much of the TTL is gone when the node responds.
    def note_grant(grant) = @commit = (grant[:ttl_ms] - grant[:expires_in_ms]).fdiv(1000).clamp(0, COMMIT_MAX)

    # The limit grows beyond its first size only while callers are +queued+. Only then do the answers show that the
    # cluster can take so much.
    def note_answer(began, now, queued:, blocked: 0)
      took = now - began
      @quickest = [took, *@quickest].min
      return halve_if_slow(began, now, blocked) if slow?(took)

      @size = [@size + STEP, SIZE_MAX].min if queued || @size < SIZE_FIRST
    end

    # All acquires that were under way together halve the limit only once. The time in which the program was +blocked+
    # is not the cluster's fault.
    def halve_if_slow(began, now, blocked)
      return unless slow?(now - began - blocked) && began >= @halved_at

      @size = [@size / 2.0, SIZE_MIN].max
      @halved_at = now
    end

    private

    def slow?(took) = took > [SLOW_FROM, 1.5 * @quickest.to_f].max + (COMMITS_PER_ANSWER * @commit)
  end
  private_constant :AdmissionLimit
end
