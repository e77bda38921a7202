# frozen_string_literal: true

module Lockstead
  # A block that one thread performs for another, and its result.
  class Errand # :nodoc:
    def initialize(&block)
      @block = block
    end

    def call
      @result = @block.call
      @returned = true
    rescue StandardError => e
      @error = e
    ensure
      @ended = true
    end

    def ended? = @ended

    # Returns what the block has returned, or raises what it has raised. A forked child never gets either.
    def value
      return @result if @returned

      error = @error || Unavailable.new('the process was forked during the call')
      error.set_backtrace([*error.backtrace, *caller])
      raise error
    end
  end
  private_constant :Errand
end
