# frozen_string_literal: true

module Lockstead
  # The messages for the caller's logger. A thread of their own writes them, because a logger may block: on a full pipe,
  # or on its mutex, which the code under a trap handler holds. That must not hold up a renewal or a release.
  #
  # Only background threads may use it.
  class Log # :nodoc:
    # Further messages are dropped while so many wait.
    BACKLOG_MAX = 10_000
    # How long a call waits for its messages to be written, in seconds. The exit doesn't wait: other threads would work
    # on meanwhile, even if their lock is lost.
    FLUSH_MAX = 0.1
    # How many lost locks get a warning of their own within so many seconds.
    LOSSES_MAX = 5
    LOSSES_INTERVAL = 60

    # The logger of a program that has none.
    module Stderr
      def self.warn(message) = Kernel.warn(message)
    end

    def initialize(logger)
      unless logger.nil? || (logger.respond_to?(:debug) && logger.respond_to?(:warn))
        raise ArgumentError, "logger must have the methods debug and warn, which #{logger.class} lacks"
      end

      @logger = logger
      @mutex = Mutex.new
      @backlog = []
      @writer = nil
      @losses = 0
      @losses_since = -Float::INFINITY
      @pid = Process.pid
    end

    def debug(message) = add(:debug, message)
    def warn(message) = add(:warn, message)

    # A warning about a mistake in the program. Without a logger it goes to stderr.
    def alert(message) = add(:warn, message, @logger || Stderr)

    # A warning about a lost lock. An outage may cost a thousand locks at once, so most of those are only +debug+.
    def loss(message)
      count = @mutex.synchronize do
        if Lockstead.now - @losses_since > LOSSES_INTERVAL
          @losses_since = Lockstead.now
          @losses = 0
        end
        @losses += 1
      end
      count <= LOSSES_MAX ? warn(message) : debug(message)
      warn('more locks were lost: the debug log names them') if count == LOSSES_MAX + 1
    end

    def flush = @writer&.join(FLUSH_MAX)

    private

    def add(level, message, logger = @logger)
      return unless logger

      @mutex.synchronize do
        @backlog.clear if @pid != Process.pid
        @pid = Process.pid
        @backlog << [logger, level, "lockstead: #{message}"] if @backlog.size < BACKLOG_MAX
        @writer = Background.thread { Background.interruptible { write_all } } unless @writer&.alive?
      end
    end

    def write_all
      while (entry = next_entry)
        write(*entry)
      end
    end

    def next_entry = @mutex.synchronize { @backlog.shift || (@writer = nil) }

    def write(logger, level, message)
      logger.public_send(level, message)
    rescue Exception # rubocop:disable Lint/RescueException -- +flush+ would raise it in the middle of a call
      nil # A broken logger is no reason to fail a call.
    end
  end
  private_constant :Log
end
