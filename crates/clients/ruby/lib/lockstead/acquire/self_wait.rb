# frozen_string_literal: true

module Lockstead
  # The warning for a caller that waits for a lock which it holds itself. It is made in the caller's thread.
  class SelfWait # :nodoc:
    # The id of the caller's thread or fiber. A reference would keep that alive, and with it a Lock that it returned.
    attr_reader :task

    # Without a scheduler a wait blocks all fibers of its thread, so they count as one.
    def initialize
      @kind, task = Fiber.current_scheduler ? ['fiber', Fiber.current] : ['thread', Thread.current]
      @task = task.object_id
      @unchecked = [true]
    end

    # Warns if the caller's own holds are in the way. Only the first call does anything. Only for background threads.
    def check(cluster, terms)
      return unless @unchecked.pop

      filled = terms.names.reject { |one| terms.fits_beside?(Registry.held_by(task, cluster, one).map(&:terms)) }
      return if filled.empty?

      held = "#{filled.first.inspect} is already held by this #{@kind}, which now waits for itself"
      if !terms.pool?
        cluster.log.alert("the lock #{held}; give both calls the same owner and terms to nest them")
      elsif filled == terms.names
        cluster.log.alert("every lock of the pool with #{held}")
      end
    end
  end
  private_constant :SelfWait
end
