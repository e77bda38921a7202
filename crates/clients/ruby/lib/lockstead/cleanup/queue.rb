# frozen_string_literal: true

module Lockstead
  # The releases and cancels that no node has answered, and that no caller waits for. They are repeated in threads that
  # the end of the program stops. If a task is dropped, its lock expires.
  #
  # Only background threads may use it.
  class CleanupQueue # :nodoc:
    QUEUE_MAX = 10_000
    THREADS_MAX = 8
    # For how many seconds a task is retried before it makes room for the next one.
    TURN = 30
    # In seconds. It is far above the usual TTL, because no lock expires during an outage.
    AGE_MAX = 3600

    CleanupTask = Struct.new(:request, :since)

    def initialize(cluster)
      @cluster = cluster
      @mutex = Mutex.new
      @queue = []
      @threads = []
      @pid = Process.pid
    end

    def add(request)
      @mutex.synchronize do
        # A forked child runs none of its parent's tasks.
        @queue.clear if @pid != Process.pid
        @pid = Process.pid
        @queue << CleanupTask.new(request, Lockstead.now) if @queue.size < QUEUE_MAX
        @threads.select!(&:alive?)
        @threads.push(*Background.thread { Background.interruptible { work } }) if @threads.size < THREADS_MAX
      end
    end

    # The requests have secrets, which stay out of logs.
    def inspect = "#<#{self.class}>"

    private

    def work
      while (task = take)
        perform(task)
      end
    end

    # If it returns nil, the thread must end.
    def take
      @mutex.synchronize do
        @queue.shift while @queue.any? && Lockstead.now - @queue.first.since >= AGE_MAX
        @threads.delete(Thread.current) if @queue.empty?
        @queue.shift
      end
    end

    def perform(task)
      @cluster.call(task.request, give_up: Lockstead.now + TURN, persistent: true)
    rescue Unavailable
      @mutex.synchronize { @queue << task }
    end
  end
  private_constant :CleanupQueue
end
