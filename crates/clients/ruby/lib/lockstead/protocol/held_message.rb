# frozen_string_literal: true

module Lockstead
  # The message of Held: one line that says which lock is in the way, who has it, and since when or until when.
  module HeldMessage # :nodoc:
    class << self
      # +fallback+ is for a lock that nobody holds. +error+ is the node's.
      def of(error, fallback)
        text = error[:holders].empty? ? fallback : holders_in_words(error)
        printable("\"#{error[:name]}\": #{text}#{earlier_run(*error.values_at(:period, :holder_period))}")
      end

      # The message of AlreadyDone. +run+ is the last success.
      def already_done(name, period, run)
        host, started_at = run&.values_at(:host, :started_at)
        who = ": #{host || 'an unnamed host'} ran the job at #{started_at}" if run
        printable("\"#{name}\": the period #{period} is already done#{who}")
      end

      # The message of AlreadyDone for a job that is paused.
      def paused(name, reason) = printable("\"#{name}\": the job is paused#{": #{reason}" unless reason.empty?}")

      private

      # No name or label may steer a terminal.
      def printable(text) = text.scrub.gsub(/[\p{C}\p{Zl}\p{Zp}]/, '?')

      def earlier_run(period, holder_period)
        "; it still runs the earlier period #{holder_period.iso8601(3)}" if period && holder_period&.<(period)
      end

      def holders_in_words(error)
        oldest = error[:holders].first
        count = error[:holder_count]
        return "the lock has #{count} holders#{permits(error)}; the oldest is #{since(oldest)}" if count > 1
        return "the lock was lost by #{who(oldest)}; free in #{free_in(oldest)}" if oldest[:cooldown]
        return "the work was done by #{who(oldest)}; free in #{free_in(oldest)}" if oldest[:done]

        "the lock is held by #{since(oldest)}#{permits(error)}"
      end

      # If the holders of a semaphore disagree on its limit, the lowest counts.
      def permits(error)
        limit = error[:holders].map { |holder| holder[:limit] }.grep(Integer).min
        " (#{error[:permits_taken]} of #{limit} permits taken)" if limit && limit > 1
      end

      def since(holder) = "#{who(holder)} since #{holder[:acquired_at]}"

      def who(holder)
        program, host, pid = holder[:metadata].to_h.values_at(:program, :host, :pid).map(&:to_s)
        program = holder[:owner]&.then { |owner| "\"#{owner}\"" } || 'an unnamed client' if program.empty?
        "#{program}#{" on #{host}" unless host.empty?}#{" (pid #{pid})" unless pid.empty?}"
      end

      def free_in(holder)
        seconds = holder[:expires_in_ms] / 1000
        seconds < 3600 ? "#{seconds} s" : "#{seconds / 3600} h #{seconds / 60 % 60} min"
      end
    end
  end
  private_constant :HeldMessage
end
