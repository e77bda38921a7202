# frozen_string_literal: true

module Lockstead
  # One address, and what all calls of a client have learnt about it.
  #
  # Threads share it without a mutex: what it remembers is only ever replaced as a whole.
  class Node # :nodoc:
    # For how long a node that failed is not asked first, in seconds.
    AVOID = 5
    # For how long it gets no batch after a failure that single calls might not have had, in seconds.
    BATCH_PAUSE = 10
    # For how long a response proves that the address belongs to the cluster, in seconds.
    PROOF_LASTS = 30

    attr_reader :scheme, :hostname, :port, :prefix, :url, :resolver, :pool, :failed_at, :answered_at
    # The waiters of a busy client have connections of their own, so that they take none away from renewals.
    attr_reader :crowd_pool
    # How long the last request took that did not wait for a lock, in seconds; nil before the first response.
    attr_accessor :round_trip

    def initialize(scheme, host, port, prefix)
      @scheme = scheme
      @hostname = host.delete('[]')
      @port = port
      @prefix = prefix
      @url = "#{scheme}://#{host}:#{port}#{prefix}"
      @resolver = HostName.new(@hostname, port)
      @pool = Pool.new
      @crowd_pool = Pool.new
      @failed_at = @answered_at = @batches_paused_at = -Float::INFINITY
    end

    # Notes a response from the right cluster.
    def answered
      @answered_at = Lockstead.now
      @failed_at = -Float::INFINITY
    end

    # Notes a failure, or a response that is overdue.
    def failed = @failed_at = Lockstead.now

    def avoided? = Lockstead.now - @failed_at < AVOID

    def close_idle = [pool, crowd_pool].each { _1.close_older_than(Float::INFINITY) }

    def pause_batches = @batches_paused_at = Lockstead.now
    def resume_batches = @batches_paused_at = -Float::INFINITY
    def takes_batches? = Lockstead.now - @batches_paused_at >= BATCH_PAUSE

    def proven? = @failed_at < @answered_at && Lockstead.now - @answered_at < PROOF_LASTS
  end
  private_constant :Node
end
