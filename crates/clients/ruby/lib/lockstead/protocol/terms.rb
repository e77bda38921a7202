# frozen_string_literal: true

module Lockstead
  # The locks of an acquire, how it shares them, its owner and its schedule. The cluster checks the ranges.
  class Terms # :nodoc:
    # A lock can't be held for less, in seconds.
    KEPT_MIN = 0.1

    # All locks, in the order given.
    attr_reader :names
    # A Schedule, or nil.
    attr_reader :schedule
    # A string, or nil.
    attr_reader :owner

    def initialize(name, shared:, limit:, permits:, also:, any_of: nil, owner: nil, schedule: nil)
      further = Array(also).map { Input.string('a name in also', _1) }
      @pool = !any_of.nil?
      @names = (pool? ? Input.pool(any_of) : [Input.string(:name, name), *further]).freeze
      { 'a name' => name, also: further.first, owner:, schedule: }.compact.each_key { check_no_pool(_1) } if pool?
      @shared = Input.boolean(:shared, shared)
      @limit = Input.integer(:limit, limit) unless limit.nil?
      @permits = Input.integer(:permits, permits) unless permits.nil?
      raise ArgumentError, "shared can't be combined with limit or permits" if @shared && (@limit || @permits)
      raise ArgumentError, 'permits needs a limit' if @permits && !@limit

      @owner = Input.string(:owner, owner) unless owner.nil?
      @schedule = schedule
      check_unscheduled(:owner) if @owner
      check_unscheduled(:shared) if @shared
      check_unscheduled(:limit) if @limit
      check_unscheduled(:also) if names.size > 1
    end

    # Whether it asks for any one of the names.
    def pool? = @pool

    # What was granted: for a pool, the terms of that one lock.
    def narrowed_to(granted)
      pool? ? Terms.new(granted, shared: @shared, limit: @limit, permits: @permits, also: []) : self
    end

    # The lock by which the hold is renewed and released.
    def name = names.first

    # To the cluster, an exclusive lock is one permit of one, and a shared lock is one of any number.
    def permits = @permits || 1
    def limit = @shared ? Float::INFINITY : @limit || 1

    # An upper bound on the callers with these terms that hold at once. Those with one owner share their hold.
    def holders_max
      return Float::INFINITY if owner

      pool? ? limit * names.size : limit
    end

    # The fields of the request, without unused ones.
    def fields
      locks = names.size == 1 ? { name: } : { names: }
      locks = { any_of: names } if pool?
      mode = 'shared' if @shared
      new_use = true if owner # So that no late release of an earlier use can end this one.
      { **locks, mode:, limit: @limit, permits: @permits, owner:, new_use:, **schedule&.fields.to_h }.compact
    end

    # Whether the cluster answers acquires on both terms with the same token.
    def same_hold?(other)
      !owner.nil? && owner == other.owner && permits == other.permits && limit == other.limit &&
        names.sort == other.names.sort
    end

    # Whether a lock can be granted on these terms beside holds on the +others+. An owner never has two holds of a lock.
    def fits_beside?(others)
      return true if others.empty?
      return false if owner && others.any? { |other| other.owner == owner }

      all = [self, *others]
      all.sum(&:permits) <= all.map(&:limit).min
    end

    # Work that is to be done once needs a lock that has only one holder.
    def check_keep(seconds)
      raise ArgumentError, "keep can't be combined with shared or limit" if seconds.positive? && (@shared || @limit)
    end

    def check_unscheduled(option)
      raise ArgumentError, "#{option} can't be combined with schedule" if schedule
    end

    def check_no_pool(option)
      raise ArgumentError, "#{option} can't be combined with any_of" if pool?
    end
  end
  private_constant :Terms
end
