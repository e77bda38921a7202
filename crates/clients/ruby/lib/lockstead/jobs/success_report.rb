# frozen_string_literal: true

module Lockstead
  # The release that records a run of a scheduled job as done. Without that record the job runs again, so the release is
  # repeated until the lease ends. Only for background threads.
  class SuccessReport # :nodoc:
    def initialize(cluster, lease)
      @cluster = cluster
      @lease = lease
    end

    # Returns nil if the success is recorded. Otherwise it returns the lock's +lost_reason+ and the cause in words.
    def deliver
      failure = release
      failure unless failure.nil? || recorded?
    end

    private

    def release
      request = Request.release(@lease.name, @lease.token, result: 'done')
      @cluster.call(request, give_up: @lease.deadline, hedge_delay: @lease.hedge_delay, persistent: true).value
      nil
    rescue NotHolder => e
      ['not_holder', e.message]
    rescue Refused, Unavailable => e
      [e.is_a?(Refused) && e.code == 'wrong_cluster' ? e.code : 'expired', e.message]
    end

    # A try whose answer was lost may have ended the lock. Only the job's record tells that from a lock that was broken.
    def recorded?
      @cluster.call(Request.job(@lease.name)).value.dig(:last_success, :fence) == @lease.fence
    rescue Error
      false
    end
  end
  private_constant :SuccessReport
end
