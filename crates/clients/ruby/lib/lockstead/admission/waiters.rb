# frozen_string_literal: true

module Lockstead
  # The bound on the callers with the same request that wait at the nodes, where each needs a connection and two
  # threads. Further callers queue here, in order. Only for background threads.
  class Waiters # :nodoc:
    AT_NODES_MAX = 128
    PASSES_MAX = 128
    # The fields of an acquire that make its key. With the owner, a nested acquire never queues behind callers that
    # wait for its lock.
    KEY = %i[name names any_of mode limit permits owner schedule unless_done].freeze

    # The lock has no room, so the caller has to queue.
    class Full < StandardError; end

    def initialize
      @mutex = Mutex.new
      @lines = {}
      @passes_by_pid = {}
    end

    # As the methods of Line, for the line of this +key+. +try_enter+ never queues.
    def enter(key, member, &admit) = with_line(key) { |line| line.enter(member) { admit.call } }
    def try_enter(key, member) = with_line(key) { |line| !line.full? && line.enter(member) }
    def withdraw(key, member) = with_line(key) { |line| line.withdraw(member) }

    # Runs an acquire that doesn't wait. Raises Full if a node refuses it, or has refused another +since+ then.
    # Otherwise the tries of a crowd would hold up the client's other acquires.
    def try_once(key, since)
      refused_at = with_line(key, &:refused_at)
      raise Full if refused_at && refused_at > since

      yield
    rescue Held, Refused
      with_line(key) { |line| line.refused_at = Lockstead.now }
      raise Full
    end

    def leave(key, holds, member)
      with_line(key) do |line|
        passes.delete([key, holds]) if holds && passes[[key, holds]].equal?(member)
        line.leave(member)
      end
    end

    # The leader can't find a deadlock through a caller that it doesn't see. So for each list of +holds+, one member may
    # pass a full line. Returns this member if it has left the queue for that.
    def pass(key, holds, member)
      with_line(key) do |line|
        next if passes.size >= PASSES_MAX || passes.key?([key, holds])

        passes[[key, holds]] = member if line.withdraw(member)
      end
    end

    private

    # A forked child has none of its parent's callers.
    def passes = @passes_by_pid[Process.pid] ||= {}

    def with_line(key)
      @mutex.synchronize do
        line = @lines[key] ||= Line.new { AT_NODES_MAX }
        result = yield line
        @lines.delete(key) if line.empty?
        result
      end
    end
  end
  private_constant :Waiters
end
