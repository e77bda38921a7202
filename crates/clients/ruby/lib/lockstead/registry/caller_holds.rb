# frozen_string_literal: true

module Lockstead
  # The header +lockstead-holds+, which tells the leader what the caller of a waiting acquire holds.
  #
  # 1. A fiber has only the ids of its latest leases. So it keeps no client alive, and is cheap to search.
  # 2. An id means nothing once its lease has ended, or in a forked child.
  # 3. Callers and trap handlers use this module, so it takes no mutex. Each change is one operation on a Hash.
  module CallerHolds # :nodoc:
    FENCES_MAX = 32
    # A word of LOCKSTEAD_EXEC whose fencing token is above 0.
    EXEC_WORD = /(?<!\S)\d+:([1-9]\d{0,18})(?!\S)/
    # The fiber-local variable for each kind of lease.
    VARIABLES = { block: :lockstead_blocks, guard: :lockstead_guards }.freeze

    @by_pid = {}
    @asked_for_token = false

    class << self
      # Lists a lease for the current fiber, as a +:block+ or a +:guard+, and returns it.
      def add(kind, lease)
        of_process(kind).store(lease.object_id, lease)
        remove(lease) unless lease.held?
        ids = [lease, *of_fiber(kind)].first(FENCES_MAX).map(&:object_id)
        Thread.current[VARIABLES[kind]] = [Fiber.current.object_id, ids]
        lease
      end

      def remove(lease) = VARIABLES.each_key { |kind| of_process(kind).delete(lease.object_id) }

      def note_bare_token = @asked_for_token = true

      # The header for the current fiber.
      def header(cluster)
        facts = fences(:block, cluster) | ENV.fetch('LOCKSTEAD_EXEC', '').b.scan(EXEC_WORD).flatten.map(&:to_i)
        guesses = fences(:guard, cluster)
        items = facts | (guesses - facts).map { |fence| "#{fence}?" }
        may_have_more = @asked_for_token || of_process(:guard).size > guesses.size || items.size > FENCES_MAX
        items = items.first(FENCES_MAX)
        items << '?' if may_have_more
        items.empty? ? 'none' : items.join(',')
      end

      private

      def of_process(kind) = (@by_pid[Process.pid] ||= { block: {}, guard: {} })[kind]

      # Some frameworks copy all fiber-local variables into their threads, so the variable names its fiber.
      def of_fiber(kind)
        fiber, ids = Thread.current[VARIABLES[kind]]
        fiber == Fiber.current.object_id ? of_process(kind).values_at(*ids).compact : []
      end

      def fences(kind, cluster) = of_fiber(kind).reject { |lease| lease.cluster.other?(cluster) }.map(&:fence)
    end
  end
  private_constant :CallerHolds
end
