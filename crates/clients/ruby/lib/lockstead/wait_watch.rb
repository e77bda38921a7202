# frozen_string_literal: true

module Lockstead
  # The watch over a try that waits for a lock. A node that hangs keeps its connections open, so a poll is given up if
  # its answer is late. During the longer wait at an older cluster, the node is asked every second, on another
  # connection, whether it still answers.
  class WaitWatch # :nodoc:
    INTERVAL = 1

    attr_reader :try

    # A probe may take three round trips, or a second if that is longer, and a poll may be late by as much. The +factor+
    # stretches that. No other try starts after +give_up+.
    def initialize(cluster, try, bell, factor, give_up)
      @cluster = cluster
      @try = try
      @bell = bell
      @factor = factor
      @give_up = give_up
      @probe = nil
      @probe_at = poll? ? Float::INFINITY : try.started + INTERVAL
    end

    # Starts a probe if one is due. Returns a Trouble if the try is to be given up, and nil otherwise.
    def check(now)
      return Trouble.new(try.sent ? 'no answer at the end of the wait' : 'no connection') if now >= overdue_at

      if @probe
        judge(now)
      elsif now >= @probe_at
        @probe = Try.new(@cluster, try.node, nil, @bell)
        nil
      end
    end

    def wake_at = [@probe ? @probe.started + allowed : @probe_at, overdue_at].min

    def close = @probe&.close

    private

    def poll? = try.wait <= WaitPlan::POLL_MAX

    # A try that no other could follow is heard out. A known node that takes no connection is left without sitting
    # out the wait.
    def overdue_at
      return try.started + INTERVAL + allowed if !try.sent && try.node.round_trip

      due = (try.sent || try.started) + try.wait
      due + (poll? && due + allowed < @give_up ? allowed : Call::GRACE)
    end

    def allowed = [[3 * try.node.round_trip.to_f, 1].max * @factor, Call::GRACE].min

    def judge(now)
      outcome = @probe.outcome
      overdue = now >= @probe.started + allowed
      return unless outcome || overdue
      return outcome || Trouble.new("no answer within #{allowed.round(1)} s") unless @probe.heard? || stale?(outcome)

      close
      @probe_at = @probe.heard? ? now + INTERVAL : now
      @probe = nil
    end

    def stale?(outcome) = outcome.is_a?(Trouble) && outcome.kind == :stale
  end
  private_constant :WaitWatch
end
