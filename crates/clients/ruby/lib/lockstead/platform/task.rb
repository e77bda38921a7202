# frozen_string_literal: true

module Lockstead
  # A block that one thread performs for another, and its result.
  class BackgroundTask # :nodoc:
    def initialize(&block)
      @block = block
      @pid = Process.pid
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

    # Whether this is a forked child's copy.
    def inherited? = Process.pid != @pid

    # Returns what the block has returned, or raises what it has raised. A forked child never gets either, even if the
    # block had ended before the fork: the result may be a lock, which only the parent holds.
    def value
      return @result if @returned && !inherited?

      error = (@error unless inherited?) || Unavailable.new(Background::FORKED)
      error.set_backtrace([*error.backtrace, *caller])
      raise error
    end
  end
  private_constant :BackgroundTask
end
