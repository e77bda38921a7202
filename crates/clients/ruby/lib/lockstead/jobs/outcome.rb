# frozen_string_literal: true

module Lockstead
  # The check that a block has done its work and not just returned it, before its success is recorded.
  module Outcome # :nodoc:
    # Promises of concurrent-ruby. They are not waited for, because one that nobody has started never ends.
    PROMISES = %w[Concurrent::Concern::Obligation Concurrent::Promises::Future].freeze
    # The items of an array that count as work. A Proc there is more likely a callback among data.
    PARTS = ['Thread', 'Async::Task', *PROMISES].freeze
    # Ruby doesn't say whether an Enumerator has run, and <tt>each_slice(100) { }</tt> returns one that has. To run it,
    # or to fail the job, could repeat the work.
    DOUBT = 'the block has returned an Enumerator, and counts as a success. Check that it has iterated over it, and ' \
            'end it with nil'

    class << self
      # Waits for what runs by itself, and raises its error. Raises ArgumentError for what may never run. Returns
      # warnings if it can't tell. +result+ may be a BasicObject.
      def settle(result)
        case result
        when Array then settle_all(result.grep(Kernel))
        when Thread then join(result)
        when Proc, Method then refuse(result, 'Call it')
        when Fiber then refuse(result, 'Run it to its end') if result.alive?
        when Enumerator::Lazy then refuse(result, 'Iterate over it')
        when Enumerator then return [DOUBT]
        when Kernel then settle_foreign(result)
        end
        []
      end

      private

      # The lock must outlast all parts, even if one fails.
      def settle_all(parts)
        # An array may be a million rows of data, so each class is looked at only once.
        is_work = Hash.new { |known, kind| known[kind] = kind.ancestors.map(&:to_s).intersect?(PARTS) }
        errors = parts.filter_map { |part| error_of(part) if is_work[part.class] }
        raise errors.first unless errors.empty?
      end

      def error_of(part)
        settle(part)
        nil
      rescue StandardError => e
        raise if part.respond_to?(:alive?) && part.alive? # The wait was interrupted, as by a timeout.

        e
      end

      def join(thread) = (thread.join unless [Thread.current, Thread.main].include?(thread))

      # These gems need not be loaded, so their classes are found by name.
      def settle_foreign(result)
        kinds = result.class.ancestors.map(&:to_s)
        result.wait if kinds.include?('Async::Task')
        refuse(result, 'Wait for it with value!') if kinds.intersect?(PROMISES) && !result.fulfilled?
      end

      def refuse(result, advice)
        raise ArgumentError, "the block's value (#{result.class}) is work that may not have run, so no success is " \
                             "recorded. #{advice} inside the block, and end the block with nil"
      end
    end
  end
  private_constant :Outcome
end
