# frozen_string_literal: true

module Lockstead
  # A thread that performs one try after another, which costs less CPU than a new thread for each.
  #
  # A try is closed with Thread#raise, and that error may arrive after the try has ended. So a worker that was
  # interrupted never gets another try. Only the thread that owns the worker may call its methods: then no try can
  # start between the decision to close and the interrupt.
  class Worker # :nodoc:
    # The mask for the wait between tries. The end of the program stops that wait. Closed is held back, because it is
    # meant for a try that has not begun yet, and that try must still report an outcome.
    WAITING = { Background::Closed => :never, Object => :immediate }.freeze

    # Starts a worker with its first try, which the block performs. Returns nil, without running the block, if Ruby
    # starts no more threads.
    def self.start(try, &) = new(try, &).then { |worker| worker if worker.started? }

    # The first job does not go through the queue, so it reports an outcome even if the program ends at this moment.
    def initialize(try, &job)
      @jobs = Queue.new
      @try = try
      @thread = Background.thread { work(job) }
    end

    # Gives an idle worker its next try, which the block performs. Returns the worker.
    def run(try, &job)
      @try = try
      @jobs << job
      self
    end

    def started? = !@thread.nil?

    def alive? = @thread.alive?

    # Whether it may get a try, now or later.
    def usable? = !@jobs.closed? && alive?

    def idle? = !@try.outcome.nil?

    # When its latest try began.
    def used_at = @try.started

    # Lets the thread end after its current try.
    def retire = @jobs.close

    # Raises +error+ in the current try, and waits up to +seconds+ for the thread to end.
    def interrupt(error, seconds)
      retire
      @thread.raise(error)
      @thread.join(seconds)
    end

    private

    def work(job)
      while job
        job.call
        job = Thread.handle_interrupt(WAITING) { @jobs.pop }
      end
    end
  end
  private_constant :Worker
end
