# frozen_string_literal: true

module Lockstead
  # What the cluster decided. +sent+ is when the request left, +unsure+ whether another try may have taken effect.
  Answer = Struct.new(:body, :sent, :unsure) do # :nodoc:
    def code = body.dig(:error, :code)

    # The answer itself, or the error that it stands for.
    def value
      return body unless code

      message = Trouble.printable(body[:error][:message] || code, 1000)
      holders = body[:error][:holders] || []
      hold_off_ms = body[:error][:hold_off_ms]
      raise NotHolder, message if code == 'not_holder'
      # After a restore nobody gets a lock for a while: that isn't somebody else who does the work.
      raise Held.new(in_words(holders.first) || message, holders:) if code == 'done' || (code == 'held' && !hold_off_ms)

      raise Refused.new(message, code:)
    end

    # As +value+, but nil if the lock isn't held any more and another try may have ended it: then that is done.
    def value_unless_done = (value unless unsure && code == 'not_holder')

    # The TTL of the lock, in seconds.
    def ttl = value[:ttl_ms] / 1000.0

    # Until when to count on the lock. The margin covers clocks that run at different speeds.
    def deadline
      ttl_ms, expires_in_ms, waited_ms = value.values_at(:ttl_ms, :expires_in_ms, :waited_ms).map(&:to_i)
      margin_ms = [(ttl_ms * 0.01) + (waited_ms * 0.001), 10].max
      sent + ((waited_ms + expires_in_ms - margin_ms) / 1000.0)
    end

    # The longest TTL that the cluster grants, in milliseconds, if this is a refusal that names it.
    def ttl_ms_max = body.dig(:error, :allowed).to_s.scrub[/from \d+ to (\d+)/, 1]&.to_i

    # The error for a +keep+ of so many seconds, if this is the refusal of its TTL.
    def keep_refused(seconds)
      limit = ttl_ms_max ? "its longest ttl is #{ttl_ms_max / 1000} s" : 'that is more than its longest ttl'
      Refused.new("this cluster does not keep locks for #{seconds.round} s: #{limit}. Use a shorter keep, or start " \
                  'the nodes with a higher --ttl-max-ms', code:)
    end

    private

    # Says who has a lock, and since when or until when.
    def in_words(holder)
      return unless holder

      program, host, pid = holder[:metadata].to_h.values_at(:program, :host, :pid).map(&:to_s)
      program = holder[:owner]&.then { |owner| "\"#{owner}\"" } || 'an unnamed client' if program.empty?
      who = "#{program}#{" on #{host}" unless host.empty?}#{" (pid #{pid})" unless pid.empty?}"
      text = "the lock is held by #{who} since #{holder[:acquired_at]}"
      text = "the work was done by #{who}; free in #{free_in(holder)}" if holder[:done]
      text = "the lock was lost by #{who}; free in #{free_in(holder)}" if holder[:cooldown]
      # No label may steer a terminal.
      text.scrub.gsub(/[\p{C}\p{Zl}\p{Zp}]/, '?')
    end

    def free_in(holder)
      seconds = holder[:expires_in_ms] / 1000
      seconds < 3600 ? "#{seconds} s" : "#{seconds / 3600} h #{seconds / 60 % 60} min"
    end
  end
  private_constant :Answer
end
