# frozen_string_literal: true

module Lockstead
  # A queue from one background thread to a caller. Unlike with a Queue, a caller in a forked child gets nothing that
  # was meant for its parent, and does not wait for ever for a thread that the fork has ended.
  class Inbox # :nodoc:
    def initialize
      @pid = Process.pid
      @items = []
      @mutex = Mutex.new
      @filled = ConditionVariable.new
    end

    # Only for background threads.
    def <<(item)
      @items << item
      @mutex.synchronize { @filled.signal }
    end

    # Only for background threads.
    def close = self << nil

    # Waits for the next item, which is nil after +close+. Raises Unavailable in a forked child.
    def pop
      Background.nap(@filled, Background::FORK_NAP, @mutex) { ready? } until ready?
      item = @items.shift
      raise Unavailable, Background::FORKED if inherited?

      item
    end

    private

    def inherited? = Process.pid != @pid
    def ready? = !@items.empty? || inherited?
  end
  private_constant :Inbox
end
