# frozen_string_literal: true

module Lockstead
  # The renewals of all locks of a client. One thread takes them from a queue that is ordered by due time, and drives
  # their calls. It ends when no lock is held.
  #
  # Each open try has a thread, which is reused for later tries. With the renewer's own and the hint check's,
  # there are at most 16.
  #
  # Only background threads may use it.
  class Renewer # :nodoc:
    # How many locks are being renewed at a time.
    RENEWALS_MAX = 10
    # How many further tries there are beside slow ones. No node gets them all, because it may hang too.
    EXTRA_TRIES_MAX = 4
    # The shortest time between two warnings about failing renewals, in seconds.
    WARNING_INTERVAL = 10

    # A place in the queue.
    Entry = Struct.new(:due, :lease)

    # Why renewals fail at the moment, if they do. It also explains the loss of a lock that never got its turn.
    attr_reader :trouble

    def initialize(cluster)
      @cluster = cluster
      @mutex = Mutex.new
      @warned_at = -Float::INFINITY
      reset
    end

    def add(lease)
      @mutex.synchronize do
        reset if @pid != Process.pid
        insert(lease, lease.due)
        @thread = Background.thread { run } unless @thread&.alive?
        @bell.ring if @queue.first.lease == lease
      end
    end

    # Forgets a lease that has ended.
    def remove(lease)
      @mutex.synchronize do
        index = @queue.rindex { |entry| entry.lease == lease }
        @queue.delete_at(index) if index
        @bell.ring if index.nil? || @queue.empty?
      end
    end

    private

    # A forked child renews none of its parent's locks.
    def reset
      @pid = Process.pid
      @queue = []
      @calls = {}
      @bell = Bell.new
      @thread = nil
    end

    # The workers belong to this thread and end with it. The next renewer thread may start before this one has ended.
    def run
      workers = Workers.new
      Background.interruptible { work(workers) }
    ensure
      workers.close
    end

    def work(workers)
      loop do
        now = Lockstead.now
        make_way(now)
        @calls.to_a.each { |lease, call| advance(lease, call) unless call.quiet?(now) && lease.held? }
        take_due(now).each { |lease| start(lease, workers) }
        workers.trim(now)
        wake_at = next_turn
        break unless wake_at

        @bell.wait_until(wake_at)
      end
    end

    def insert(lease, due)
      @queue.insert(@queue.bsearch_index { |entry| entry.due > due } || @queue.size, Entry.new(due, lease))
    end

    # The leases to renew now, as many as there is room for.
    def take_due(now)
      @mutex.synchronize do
        due = []
        due << @queue.shift.lease while @calls.size + due.size < RENEWALS_MAX && due?(now)
        due
      end
    end

    def due?(now) = @queue.any? && @queue.first.due <= now

    # When there is something to do next; nil if no lock is held, and the thread must end.
    def next_turn
      times = @calls.map { |lease, call| [call.wake_at, lease.deadline].min }
      @mutex.synchronize do
        times << @queue.first.due if @queue.any? && @calls.size < RENEWALS_MAX
        @thread = nil if times.empty?
      end
      times.min
    end

    # Renewals that get nowhere go to the back of the queue if others wait for their place.
    def make_way(now)
      return unless @calls.size == RENEWALS_MAX && @mutex.synchronize { due?(now) }

      @calls.select { |_, call| call.stalled?(now) }.each_key { |lease| requeue(lease, now) }
    end

    def start(lease, workers)
      patience = lease.patience
      call = Call.new(@cluster, lease.renew_request, @bell,
                      give_up: Float::INFINITY, patience:, pause: patience / 4.0, persistent: true, workers:)
      @calls[lease] = call
      advance(lease, call)
    end

    def advance(lease, call)
      return requeue(lease, nil) unless lease.held?

      answer = call.advance { |node| room_at?(node) }
      return settle(lease, answer) if answer

      lease.trouble = call.trouble || lease.trouble
      warn_of(lease.trouble) if call.failing?
    rescue StandardError => e
      # The other locks depend on this thread.
      retry_later(lease, e.message)
    end

    def room_at?(node)
      extra = @calls.values.flat_map { |call| call.tries.drop(1) }
      return true if extra.size < EXTRA_TRIES_MAX && extra.count { |try| try.node == node } < EXTRA_TRIES_MAX - 1

      @calls.each_value.any? { |call| call.tries.size > 1 && call.close_overdue_try(Lockstead.now) }
    end

    def settle(lease, answer)
      @trouble = nil
      case answer.code
      when nil then lease.prolong(answer)
      when 'not_holder', 'wrong_cluster' then lease.lose(answer.code)
      else answer.value # Any other refusal says nothing about the lock.
      end
      requeue(lease, lease.due)
    rescue Error => e
      retry_later(lease, e.message)
    end

    def retry_later(lease, trouble)
      lease.trouble = trouble
      warn_of(trouble)
      requeue(lease, [Lockstead.now + lease.patience, lease.deadline].min)
    end

    # Ends the lease's call. If the lease is still held, its next renewal is at +due+.
    def requeue(lease, due)
      @calls.delete(lease)&.close
      @mutex.synchronize { insert(lease, due) if lease.held? }
      lease.report_loss
    end

    def warn_of(trouble)
      @trouble = trouble
      return if Lockstead.now - @warned_at < WARNING_INTERVAL

      @warned_at = Lockstead.now
      @cluster.log.warn("renewals are failing or slow, and are tried again: #{trouble}")
    end
  end
  private_constant :Renewer
end
