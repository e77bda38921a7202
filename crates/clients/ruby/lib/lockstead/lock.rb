# frozen_string_literal: true

module Lockstead
  # A lock that is held. It renews itself in the background until you release it or the program ends.
  #
  # No lock can stop a program that was paused and goes on as if nothing had happened. So send the fence with every
  # write, and let whatever you write to refuse a lower fence than the highest it has seen.
  #
  # All methods work in a trap handler. In a forked child the lock is not held: it is its parent's.
  class Lock
    # A finalizer must not refer to its object, so it is made out here.
    def self.finalizer(lease) = proc { lease.dropped }
    private_class_method :finalizer

    # A lock that warns if it is garbage-collected while held.
    def self.watched(lease) # :nodoc:
      new(lease).tap { |lock| ObjectSpace.define_finalizer(lock, finalizer(lease)) }
    end

    def initialize(lease) # :nodoc:
      @lease = lease
    end

    def name = @lease.name

    # All locks of this hold, in the order given: +name+, then those of +also+.
    def names = @lease.terms.names

    # A number that rises with each grant.
    def fence = @lease.fence

    # The secret that proves that the lock is yours.
    def token = @lease.token

    # With a +schedule+: the Time at which the period of this run began. Otherwise nil.
    def period = @lease.period

    # Whether the lock is surely yours at this moment. Once it isn't, it never is again.
    def held? = @lease.held?

    # For how many seconds it surely is yours if no further renewal succeeds.
    def valid_for = @lease.valid_for

    # Why the lock was lost; nil while it is held, and after you released it.
    #
    # <tt>'expired'</tt>:: no renewal succeeded in time
    # <tt>'not_holder'</tt>:: it was broken, or released by somebody else; or this is a forked child
    # <tt>'wrong_cluster'</tt>:: a node of another cluster answered
    def lost_reason = @lease.lost_reason

    # Waits until the lock is lost, for at most +timeout+ seconds, and returns whether it is. Stop your work then:
    # somebody else may get the lock. A lock that you released isn't lost.
    def wait_until_lost(timeout = Float::INFINITY)
      @lease.wait_until_lost(Input.seconds_or_infinity(:timeout, timeout))
    end

    # Releases the lock. Raises NotHolder if it was lost before, and Unavailable if no node answers. It does nothing if
    # you call it again, or in a forked child: the lock is its parent's. If the call is interrupted, the release goes on
    # in the background. For a scheduled job it records neither success nor failure.
    #
    # If no node answers, or the lock has expired, the client goes on trying while the program runs. With an owner, or
    # if a lock with a delay was lost, it leaves the lock to its TTL.
    #
    # While another Lock of this process has the same token, because it has the same owner, only this one ends.
    def release = @lease.close(0)

    # Releases a lock that has a +schedule+, and records that its period is done. It tries until the lock expires.
    # Raises NotHolder if the lock was lost, or if the cluster did not confirm the success: the job may run again.
    def done = finish_run(:done)

    # Releases a lock that has a +schedule+, and records a failure. Somebody else may then run this period.
    def failed = finish_run(:failed)

    # Instead of a release: nobody gets the lock until so many seconds after you got it. If this raises, the work may be
    # done again before: NotHolder if the lock was lost, Unavailable if no node answered, Refused if the cluster grants
    # no lock for so long. After Refused the lock is kept for the longest time that the cluster allows. A shared
    # lock, a semaphore or a scheduled job can't be kept: that raises ArgumentError, and the lock stays held.
    def keep(seconds)
      seconds = Input.seconds(:keep, seconds)
      @lease.terms.check_keep(seconds)
      @lease.terms.check_unscheduled(:keep)
      @lease.close(seconds)
    end

    # The token is a secret, and stays out of logs.
    def inspect = "#<#{self.class} #{name.inspect} fence=#{fence}>"

    private

    def finish_run(result)
      raise ArgumentError, "#{result} needs a lock with a schedule: use release" unless @lease.terms.schedule

      @lease.close(result)
    end
  end
end
