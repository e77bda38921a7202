# frozen_string_literal: true

module Lockstead
  # One token, and the leases of this process that share it. The mutex of the Registry guards it.
  #
  # A lease counts until it leaves or is lost. So of two leases that end at the same moment, exactly one is the last.
  class Hold # :nodoc:
    # +cluster+ is that of the lease that left last, which sends the release.
    attr_reader :token, :terms, :cluster, :leases

    def initialize(lease)
      @token = lease.token
      @terms = lease.terms
      @cluster = lease.cluster
      @leases = []
      @wants_release = false
      @kept_until = @deadline = -Float::INFINITY
    end

    def join(lease) = @leases << lease

    def join_bare = @wants_release = false

    def held? = !@leases.all?(&:lost?)

    def held_by?(task) = @leases.any? { |lease| lease.task == task && lease.held? }

    # Whether this acquire may be answered with the token.
    def answers?(acquire) = terms.same_hold?(acquire.terms) && !cluster.other?(acquire.cluster)

    def keep_until(time) = @kept_until = [@kept_until, time].max

    # Removes a lease that has ended and wants the lock released. Returns whether it was there.
    def leave(lease)
      return false unless withdraw(lease)

      @leases.reject!(&:lost?)
      @cluster = lease.cluster
      @deadline = [@deadline, lease.deadline].max
      @wants_release = true
    end

    def withdraw(lease) = @leases.delete(lease)

    # The work of this lease may still be running, so a release that was left to it is not sent.
    def forget(lease)
      @wants_release = false if withdraw(lease)
    end

    def release_due? = @wants_release && @leases.empty? && @kept_until - Lockstead.now < Terms::KEPT_MIN

    # Sends a release that was put off. Its lease has ended, so there is no caller to tell of a failure. After the
    # deadline, another program with that owner may have the token.
    def release
      cluster.release(terms.name, token) if Lockstead.now < @deadline
    rescue Error => e
      cluster.log.debug("#{terms.name.inspect} could not be released, and ends with its TTL: #{e.message}")
    end

    # The token is a secret, and stays out of logs.
    def inspect = "#<#{self.class} #{terms.name.inspect}>"
  end
  private_constant :Hold
end
