# frozen_string_literal: true

module Lockstead
  # The messages for the caller's logger. A thread of their own writes them, because a logger may block: on a full pipe,
  # or on its mutex, which the code under a trap handler holds. That must not hold up a renewal or a release.
  #
  # Only background threads may use it.
  class Log # :nodoc:
    # Further messages are dropped while so many wait.
    BACKLOG_MAX = 10_000
    # How long a call waits for its messages to be written, in seconds.
    FLUSH_MAX = 0.1

    def initialize(logger)
      unless logger.nil? || (logger.respond_to?(:debug) && logger.respond_to?(:warn))
        raise ArgumentError, "logger must have the methods debug and warn, which #{logger.class} lacks"
      end

      @logger = logger
      @mutex = Mutex.new
      @backlog = []
      @writer = nil
      @pid = Process.pid
    end

    def debug(message) = add(:debug, message)
    def warn(message) = add(:warn, message)

    def flush = @writer&.join(FLUSH_MAX)

    private

    def add(level, message)
      return unless @logger

      @mutex.synchronize do
        @backlog.clear if @pid != Process.pid
        @pid = Process.pid
        @backlog << [level, "lockstead: #{message}"] if @backlog.size < BACKLOG_MAX
        @writer = Background.thread { Background.interruptible { write_all } } unless @writer&.alive?
      end
    end

    def write_all
      while (entry = next_entry)
        write(*entry)
      end
    end

    def next_entry = @mutex.synchronize { @backlog.shift || (@writer = nil) }

    def write(level, message)
      @logger.public_send(level, message)
    rescue StandardError
      nil # A broken logger is no reason to fail a call.
    end
  end
  private_constant :Log
end
