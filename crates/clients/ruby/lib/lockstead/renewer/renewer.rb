# frozen_string_literal: true

module Lockstead
  # The renewals of all locks of a client. A failed renewal is retried here, with a RetryLoop.
  #
  # One thread takes the renewals from a queue that is ordered by due time, and drives their calls. Renewals that are
  # due together share a Batch. The thread ends when no lock is held.
  #
  # Each open try has a thread, which is reused for later tries. RENEWALS_MAX and a call's own limit bound them.
  #
  # Only background threads may use it.
  class Renewer # :nodoc:
    # How many calls and batches there are at a time.
    RENEWALS_MAX = 10
    # How many of those may be batches. The other places stay free for the locks of batches that hang.
    BATCHES_MAX = 5
    # The shortest time between two warnings about failing renewals, in seconds.
    WARNING_INTERVAL = 10
    # The pause after an unexpected exception, such as a NoMemoryError, in seconds.
    FAILURE_PAUSE = 0.1
    NO_THREAD = 'no thread could be started to renew the lock: check the limits on threads and memory'

    # Why renewals fail at the moment, if they do. It also explains the loss of a lock that never got its turn.
    attr_reader :trouble

    def initialize(cluster)
      @cluster = cluster
      @mutex = Mutex.new
      @warned_at = -Float::INFINITY
      reset
    end

    # Raises Unavailable if no thread can be started, unless the program is ending.
    def add(lease)
      @mutex.synchronize do
        reset if @pid != Process.pid
        @thread = Background.thread { run } unless @thread&.alive?
        raise Unavailable, NO_THREAD unless @thread || Background.exiting?

        @leases[lease] = true
        @queue.add(lease)
        @waker.wake if @queue.next_due == lease.due
      end
    end

    # Forgets a lease that has ended.
    def remove(lease)
      @mutex.synchronize do
        @leases.delete(lease)
        @waker.wake if !@queue.delete(lease) || @queue.empty?
      end
    end

    private

    # A forked child renews none of its parent's locks.
    def reset
      @pid = Process.pid
      @leases = {}.compare_by_identity
      @queue = RenewerQueue.new
      @calls = {}
      @batches = []
      @waker = Waker.new
      @thread = nil
    end

    # The workers belong to this thread and end with it. The next renewer thread may start before this one has ended.
    def run
      workers = failure = nil
      begin
        workers ||= Workers.new
        recover(failure) if failure
        Background.interruptible { work(workers) }
      rescue StandardError, NoMemoryError => e
        # This clause must not need memory, so the next round deals with the failure.
        failure = e
        sleep(FAILURE_PAUSE)
        retry unless Background.exiting?
      end
    ensure
      workers&.close
    end

    # Queues all leases again. After an exception, one may be neither in the queue nor in a call or batch.
    def recover(failure)
      @calls.shift.last.close until @calls.empty?
      @batches.shift.close until @batches.empty?
      @mutex.synchronize do
        @queue = RenewerQueue.new
        @leases.each_key { |lease| @queue.add(lease) }
      end
      warn_of(failure.message)
    end

    def work(workers)
      loop do
        now = Lockstead.now
        @batches.dup.each { |batch| advance_batch(batch, now) }
        make_way(now)
        @calls.to_a.each { |lease, call| advance(lease, call) unless call.quiet?(now) && lease.held? }
        start_due(now, workers)
        workers.trim(now)
        wake_at = next_turn
        break unless wake_at

        @waker.wait_until(wake_at)
      end
    end

    def full? = @calls.size + @batches.size >= RENEWALS_MAX
    def due?(now) = @mutex.synchronize { @queue.due?(now) }

    # Starts the renewals that are due, as many as there is room for.
    def start_due(now, workers)
      while !full? && due?(now)
        node = (@cluster.batch_node if @batches.size < BATCHES_MAX)
        leases = @mutex.synchronize { (node && @queue.shift_batch(now)) || [@queue.shift] if @queue.due?(now) }
        break unless leases

        leases.one? ? start(leases.first, workers) : @batches << Batch.new(@cluster, node, leases, @waker, workers)
      end
    end

    # When there is something to do next; nil if no lock is held, and the thread must end.
    def next_turn
      times = @calls.map { |lease, call| [call.wake_at, lease.deadline].min } + @batches.map(&:wake_at)
      @mutex.synchronize do
        times << @queue.next_due unless @queue.empty? || full?
        @thread = nil if times.empty?
      end
      times.min
    end

    # Renewals that get nowhere go to the back of the queue if others wait for their place. One slow batch per node
    # stays open, because its answer would end the pause of batches there.
    def make_way(now)
      return unless full? && due?(now)

      overtaken = @batches.select(&:overtaken?)
      (overtaken - overtaken.uniq(&:node)).each { |batch| @batches.delete(batch).close }
      stalled = @calls.select { |_, call| call.stalled?(now) }
      stalled.each_key { |lease| requeue(lease) { @queue.add_again(lease, now) } }
    end

    def start(lease, workers)
      hedge_delay = lease.hedge_delay
      call = RetryLoop.new(@cluster, lease.renew_request, @waker,
                           give_up: Float::INFINITY, hedge_delay:, pause: hedge_delay / 4.0, persistent: true, workers:,
                           hedges_eagerly: @cluster.endpoints.one?)
      @calls[lease] = call
      advance(lease, call)
    end

    def advance(lease, call)
      return requeue(lease) unless lease.held?

      answer = call.advance
      return settle(lease, answer) if answer

      lease.trouble = call.trouble || lease.trouble
      warn_of(lease.trouble) if call.failing?
    rescue StandardError => e
      # The other locks depend on this thread.
      retry_later(lease, e.message)
    end

    def advance_batch(batch, now)
      # The leases of a slow batch are back in the queue, or in other calls and batches.
      slow = batch.slow?
      news = batch.advance(now)
      @batches.delete(batch) if batch.over?
      @mutex.synchronize { @queue.delete_if { |lease| news[lease] } } if slow && news.any?
      news.each do |lease, answer|
        next settle(lease, answer) if answer && lease.held?

        due = [lease.due, now].min
        requeue(lease) { batch.failed? ? @queue.add_again(lease, due) : @queue.add_alone(lease, due) }
      end
    end

    def settle(lease, answer)
      @trouble = nil
      @batches.each { |batch| batch.forget(lease) }
      case answer.code
      when nil then lease.prolong(answer)
      when 'not_holder', 'wrong_cluster' then lease.lose(answer.code, answer.message)
      when 'invalid_ttl' then answer.value unless lease.note_refused_ttl
      else answer.value # Any other refusal says nothing about the lock.
      end
      requeue(lease)
    rescue Error => e
      retry_later(lease, e.message)
    end

    def retry_later(lease, trouble)
      lease.trouble = trouble
      warn_of(trouble)
      requeue(lease) { @queue.add_alone(lease, [Lockstead.now + lease.hedge_delay, lease.deadline].min) }
    end

    # Ends the lease's call. If the lease is still held, it waits for its next renewal, or the block queues it.
    def requeue(lease)
      @calls.delete(lease)&.close
      @mutex.synchronize do
        next @leases.delete(lease) unless lease.held?

        block_given? ? yield : @queue.add(lease)
      end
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
