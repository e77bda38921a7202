# frozen_string_literal: true

module Lockstead
  # The wait of one request for a lock. A long wait is a row of polls, between which the leader keeps its place.
  class PollPlan # :nodoc:
    # The longest wait of one request, in seconds. Only its answer shows that its connection is still alive.
    POLL_MAX = 5
    # The same for a try that borrows a connection.
    BRIEF = 0.005

    # Whether the present try does so: see Cluster#borrow?.
    attr_accessor :borrowing

    # +queued+ is the time from when the caller began to wait for the lock until it stops. With +tries_first+ this
    # request doesn't wait, but the next one does. A +busy+ client has many other acquires open.
    def initialize(queued, tries_first:, busy:)
      @busy = busy
      @queued = queued
      @longest = tries_first ? 0 : POLL_MAX
    end

    # For how many seconds a try that is sent at +time+ may wait.
    def wait(time) = (@queued.end - time).clamp(0, longest)

    # Whether such a try tells the node that another one will follow.
    def continued?(time) = @queued.end - time > longest

    def busy? = @busy

    # Whether a try that waits uses Node#crowd_pool.
    def in_crowd? = @busy && !borrowing

    # +queued_ms+ keeps the place in the queue.
    def fields(time)
      queued_ms = ((time - @queued.begin) * 1000).round
      { queued_ms:, wait_ms: (wait(time) * 1000).ceil, continued: continued?(time) || nil }.compact
    end

    private

    def longest = borrowing ? [BRIEF, @longest].min : @longest
  end
  private_constant :PollPlan
end
