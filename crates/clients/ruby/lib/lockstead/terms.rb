# frozen_string_literal: true

module Lockstead
  # The locks of an acquire, how it shares them with others, and their schedule. The cluster checks the ranges.
  class Terms # :nodoc:
    # All locks, in the order given.
    attr_reader :names
    # A Schedule, or nil.
    attr_reader :schedule

    def initialize(name, shared:, limit:, permits:, also:, schedule: nil)
      @names = [Input.string(:name, name), *Array(also).map { Input.string('a name in also', _1) }].freeze
      @shared = Input.boolean(:shared, shared)
      @limit = Input.integer(:limit, limit) unless limit.nil?
      @permits = Input.integer(:permits, permits) unless permits.nil?
      raise ArgumentError, "shared can't be combined with limit or permits" if @shared && (@limit || @permits)
      raise ArgumentError, 'permits needs a limit' if @permits && !@limit

      @schedule = schedule
      check_unscheduled(:shared) if @shared
      check_unscheduled(:limit) if @limit
      check_unscheduled(:also) if names.size > 1
    end

    # The lock by which the hold is renewed and released.
    def name = names.first

    # The fields of the request. Unused ones are left out, because older nodes refuse them.
    def fields
      locks = names.size == 1 ? { name: } : { names: }
      { **locks, mode: ('shared' if @shared), limit: @limit, permits: @permits, **schedule&.fields.to_h }.compact
    end

    # Work that is to be done once needs a lock that has only one holder.
    def check_keep(seconds)
      raise ArgumentError, "keep can't be combined with shared or limit" if seconds.positive? && (@shared || @limit)
    end

    def check_unscheduled(option)
      raise ArgumentError, "#{option} can't be combined with schedule" if schedule
    end
  end
  private_constant :Terms
end
