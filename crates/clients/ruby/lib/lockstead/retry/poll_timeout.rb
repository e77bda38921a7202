# frozen_string_literal: true

module Lockstead
  # The timeout of a try that waits for a lock. A node that hangs keeps its connections open, so a poll is given up if
  # its answer is late.
  class PollTimeout # :nodoc:
    # For how many seconds a try may connect before it begins to be late.
    CONNECT_MAX = 1

    attr_reader :try

    # A poll may be late by three round trips, or by a second if that is longer. The +factor+ stretches that. No other
    # try starts after +give_up+.
    def initialize(try, factor, give_up)
      @try = try
      @factor = factor
      @give_up = give_up
    end

    # Returns a Failure if the try is to be given up, and nil otherwise.
    def check(now)
      Failure.new(try.sent ? 'no answer at the end of the wait' : 'no connection') if now >= overdue_at
    end

    # A try that no other could follow is heard out. A known node that takes no connection is left without sitting
    # out the wait.
    def overdue_at
      return try.started + CONNECT_MAX + allowed if !try.sent && try.node.round_trip

      due = (try.sent || try.started) + try.wait
      due + (due + allowed < @give_up ? allowed : Request::GRACE)
    end

    private

    def allowed = [[3 * try.node.round_trip.to_f, 1].max * @factor, Request::GRACE].min
  end
  private_constant :PollTimeout
end
