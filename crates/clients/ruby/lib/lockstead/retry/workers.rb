# frozen_string_literal: true

module Lockstead
  # The workers of one renewer thread. Only that thread may use them, so a forked child never does.
  class Workers # :nodoc:
    # An idle worker ends so many seconds after its latest try began.
    IDLE_MAX = 1

    def initialize
      @workers = []
    end

    # As Worker.start, but it reuses the oldest idle worker, so that those which are not needed stay idle and end.
    def run(try, &)
      idle = @workers.find { |worker| worker.idle? && worker.usable? }
      return idle.run(try, &) if idle

      Worker.start(try, &)&.tap { |worker| @workers << worker }
    end

    # Retires the workers that have been idle for too long, and forgets those that are no longer usable.
    def trim(now)
      @workers.select! do |worker|
        worker.retire if now - worker.used_at > IDLE_MAX && worker.idle?
        worker.usable?
      end
    end

    def close = @workers.each(&:retire)
  end
  private_constant :Workers
end
