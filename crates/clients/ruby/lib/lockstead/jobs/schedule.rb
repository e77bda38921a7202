# frozen_string_literal: true

module Lockstead
  # The options that make a lock a scheduled job. The cluster parses the expression and computes the period.
  class Schedule # :nodoc:
    # A start so long after the beginning of its period suggests that crontab has another schedule.
    LATE_MS = 5 * 60 * 1000

    # The fields of the request. They are the same in every try, so a long wait stays in its period.
    attr_reader :fields

    # Returns nil for a lock without a schedule.
    def self.of(expression, zone:, at:)
      return new(expression, zone, at) unless expression.nil?
      raise ArgumentError, 'zone needs a schedule' unless zone.nil?
      raise ArgumentError, 'at needs a schedule' unless at.nil?
    end

    # The fields that say when a job is due.
    def self.declaration(expression, zone)
      { schedule: Input.string(:schedule, expression),
        **(zone.nil? ? HostZone.fields : { zone: Input.string(:zone, zone) }) }
    end

    def initialize(expression, zone, at)
      @starts_now = at.nil?
      time = @starts_now ? Time.now : Input.time(:at, at)
      @fields = Schedule.declaration(expression, zone).merge(at: time.getutc.iso8601(3))
    end

    # Signs in an +already_done+ error that the run was skipped by mistake.
    def warnings(error)
      other, late_ms = error.values_at(:other_schedule, :late_ms)
      ours = fields[:schedule].inspect
      warnings = []
      warnings << "it last ran with the schedule #{other.inspect}, not #{ours}. Use the same one everywhere" if other
      if @starts_now && late_ms.is_a?(Integer) && late_ms > LATE_MS
        # The cluster may have replaced a guess.
        zone = fields[:zone_rule] ? "this host's time zone" : fields[:zone]
        warnings << "it was started #{late_ms / 60_000} min into a period that is already done. Check that #{ours} " \
                    "in #{zone} matches the times at which it is started"
      end
      warnings
    end
  end
  private_constant :Schedule
end
