# frozen_string_literal: true

module Lockstead
  # The idle connections to one node. Only background threads may use it.
  class Pool # :nodoc:
    SIZE_MAX = 16
    # How many file descriptors the waiters of a busy client leave to renewals, releases and the program.
    SPARED_BY_WAITERS = 32
    # The same for its other acquires, which pile up at a node that hangs.
    SPARED_BY_ACQUIRES = 8

    # Raises if the +taken+ descriptor, or else the next one, is among the last +count+.
    # A new descriptor always has the lowest number that is free.
    def self.spare_last_descriptors(count, taken = nil)
      return unless Process.respond_to?(:getrlimit)

      limit, = Process.getrlimit(:NOFILE)
      return if (taken || Socket.open(:UNIX, :STREAM, &:fileno)) < limit - [count, limit / 4].min

      raise Errno::EMFILE, 'no room for another acquire: raise `ulimit -n`'
    end

    def initialize
      @mutex = Mutex.new
      @idle = []
    end

    # The connection that was used last, so that those which are not needed grow old and are closed.
    def take
      @mutex.synchronize do
        while (connection = @idle.pop)
          return connection if connection.reusable?

          connection.close
        end
      end
    end

    def put(connection)
      return connection.close unless connection.reusable?

      @mutex.synchronize do
        @idle << connection
        @idle.shift.close until @idle.empty? || (@idle.size <= SIZE_MAX && @idle.first.reusable?)
      end
    end

    # Closes the connections that were last used before +time+.
    def close_older_than(time)
      @mutex.synchronize { @idle.shift.close while @idle.any? && @idle.first.idle_since < time }
    end
  end
  private_constant :Pool
end
