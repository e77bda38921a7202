# frozen_string_literal: true

module Lockstead
  # What the cluster decided. +sent+ is when the request left, +unsure+ whether another try may have taken effect.
  Answer = Struct.new(:body, :sent, :unsure) do # :nodoc:
    def code = body.dig(:error, :code)

    # The message of a refusal, fit for a log.
    def message = Failure.printable(body[:error][:message] || code, 1000)

    # The answer itself, or the error that it stands for.
    def value
      return body unless code

      hold_off_ms = body[:error][:hold_off_ms]
      raise NotHolder, message if code == 'not_holder'
      # After a restore nobody gets a lock for a while: that isn't somebody else who does the work.
      raise held(message) if code == 'done' || (code == 'held' && !hold_off_ms)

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
    def ttl_ms_max = body.dig(:error, :max).then { |max| max if max.is_a?(Integer) && max.positive? }

    # The error for a +keep+ of so many seconds, if this is the refusal of its TTL.
    def keep_refused(seconds)
      limit = ttl_ms_max ? "its longest ttl is #{ttl_ms_max / 1000} s" : 'that is more than its longest ttl'
      Refused.new("this cluster does not keep locks for #{seconds.round} s: #{limit}. Use a shorter keep, or start " \
                  'the nodes with a higher --ttl-max-ms', code:)
    end

    # The error for a pool, if this is a refusal. Held describes its first lock.
    def pool_refused
      value
    rescue Held => e
      e.exception("no lock of the pool is free; #{e.message}")
    end

    # The error for the job +name+, if this is +already_done+.
    def already_done(name)
      run = body[:error][:last_success].then { _1 if _1.is_a?(Hash) }
      message = paused ? HeldMessage.paused(name, paused) : HeldMessage.already_done(name, body[:error][:period], run)
      AlreadyDone.new(message, name:, period: time(:period), next_period: time(:next_period), last_success: run,
                               paused:)
    end

    # The cluster's remarks on the schedule or zone of a job.
    def warnings = Array((code ? body[:error] : body)[:warnings]).grep(String)

    # The number with which to repeat a release, if this is +other_use+ and has one.
    def use_number = (body[:error][:use_number] if body in { error: { code: 'other_use', use_number: Integer } })

    # A field of the grant or the error as a Time; nil if it is missing.
    def time(field)
      text = (code ? body[:error] : body)[field]
      Time.iso8601(text) if text.is_a?(String)
    rescue ArgumentError
      nil
    end

    private

    # The reason of the pause that a refusal names; nil without one.
    def paused = body[:error][:paused].then { _1[:reason].to_s if _1.is_a?(Hash) }

    def held(message)
      details = body[:error].slice(:name, :holders, :holder_count, :permits_taken)
      details.update(period: time(:period), holder_period: time(:holder_period))
      Held.new(HeldMessage.of(details, message), **details, paused:)
    end
  end
  private_constant :Answer
end
