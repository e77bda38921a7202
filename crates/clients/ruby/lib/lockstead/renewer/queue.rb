# frozen_string_literal: true

module Lockstead
  # The leases that wait for their next renewal, ordered by due time. The renewer's mutex guards it.
  class RenewerQueue # :nodoc:
    # A lease may join a batch from +joins_at+ on.
    Entry = Struct.new(:due, :lease, :joins_at)

    def initialize
      @entries = []
      @lead_max = 0
    end

    def empty? = @entries.empty?

    # When the first lease is due; nil if there is none.
    def next_due = @entries.first&.due

    def due?(now) = !empty? && next_due <= now

    # Adds a lease for its regular renewal, which may be part of a batch.
    def add(lease)
      @lead_max = [@lead_max, lease.lead].max
      insert(Entry.new(lease.due, lease, lease.due - lease.lead))
    end

    # Adds a lease whose node has failed. Its renewal is tried again, and may be part of a batch.
    def add_again(lease, due) = insert(Entry.new(due, lease, due))

    # Adds a lease whose renewal is tried again, with a call of its own.
    def add_alone(lease, due) = insert(Entry.new(due, lease, Float::INFINITY))

    # Returns whether the lease was there. The search begins where a regular renewal would be: there may be thousands.
    def delete(lease)
      start = @entries.bsearch_index { |entry| entry.due >= lease.due } || 0
      index = (start...@entries.size).chain(0...start).find { |place| @entries[place].lease == lease }
      @entries.delete_at(index) if index
      !index.nil?
    end

    def delete_if = @entries.delete_if { |entry| yield entry.lease }

    # Removes and returns the first lease.
    def shift = @entries.shift.lease

    # Removes and returns the first lease together with those that may join it. Returns nil if it has no company.
    def shift_batch(now)
      return if @entries.first.joins_at > now

      near = @entries.lazy.take_while { |entry| entry.due <= now + @lead_max }
      ready = near.select { |entry| entry.joins_at <= now && entry.lease.held? }.first(Batch::OPERATIONS_MAX)
      leases = Batch.fitting(ready.map(&:lease))
      return if leases.size < 2 || leases.first != @entries.first.lease

      leases.each { |lease| @entries.delete_at(@entries.index { |entry| entry.lease == lease }) }
    end

    private

    def insert(entry) = @entries.insert(@entries.bsearch_index { _1.due > entry.due } || @entries.size, entry)
  end
  private_constant :RenewerQueue
end
