# frozen_string_literal: true

module Lockstead
  # The check that a block has done its work and not just returned it, before its success is recorded.
  module Outcome # :nodoc:
    # Promises of concurrent-ruby. They are not waited for, because one that nobody has started never ends.
    PROMISES = %w[Concurrent::Concern::Obligation Concurrent::Promises::Future].freeze
    # Ruby doesn't say whether an Enumerator has run, and <tt>each_slice(100) { }</tt> returns one that has. To run it,
    # or to fail the job, could repeat the work.
    DOUBT = 'the block has returned an Enumerator, and counts as a success. Check that it has iterated over it, and ' \
            'end it with nil'

    class << self
      # Waits for what runs by itself, and raises its error. Raises ArgumentError for what may never run. Returns
      # warnings if it can't tell. +result+ may be a BasicObject.
      def settle(result)
        case result
        when Array then result.grep(Thread) { |thread| join(thread) }
        when Thread then join(result)
        when Proc, Method then refuse(result, 'Call it')
        when Fiber then refuse(result, 'Run it to its end') if result.alive?
        when Enumerator then return [DOUBT]
        when Kernel then settle_foreign(result)
        end
        []
      end

      private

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
