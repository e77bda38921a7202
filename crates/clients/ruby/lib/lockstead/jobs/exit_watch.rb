# frozen_string_literal: true

module Lockstead
  # The test of whether a SystemExit is the work's own successful end, or an interruption from outside.
  #
  # The exception does not say whether a trap handler raised it. That can only be seen at the moment of the raise, so a
  # TracePoint looks at each raise while the work runs. No signal handler is installed.
  class ExitWatch # :nodoc:
    # +earlier+ is the exception that is being handled as the work begins, if any.
    def initialize(earlier)
      @earlier = earlier
      @outside = []
      @trace = nil
    end

    # Trap handlers, and the exits of other threads, only ever interrupt the main thread.
    def start
      return unless Thread.current == Thread.main

      # Work that runs in a trap handler is not interrupted by another one.
      trappable = !Background.in_trap?
      @trace = TracePoint.new(:raise) do |point|
        error = point.raised_exception
        outside = Thread.current == Thread.main ? trappable && Background.in_trap? : error.is_a?(SystemExit)
        @outside << error if outside
      end
      @trace.enable
    end

    def stop = @trace&.disable

    # An exit that handles an interruption, as in <tt>rescue Interrupt; exit</tt>, is one too.
    def success?(error)
      return false unless error.is_a?(SystemExit) && error.success?

      chain = Enumerator.produce(error, &:cause).take_while { |link| link && !link.equal?(@earlier) }
      chain.none? { |link| interruption?(link) }
    end

    private

    def interruption?(error)
      error.is_a?(SignalException) || @outside.any? { |other| other.equal?(error) } || without_exit?(error)
    end

    # Thread#raise and <tt>trap('TERM', 'EXIT')</tt> raise SystemExit from whichever method was running.
    def without_exit?(error)
      error.is_a?(SystemExit) && error.backtrace_locations&.first&.base_label != 'exit'
    end
  end
  private_constant :ExitWatch
end
