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
      @semaphores = {}
      @passes_by_pid = {}
    end

    # As the methods of AdmissionSemaphore, for the semaphore of this +key+. +try_enter+ never queues.
    def enter(key, member, &admit) = with_semaphore(key) { |semaphore| semaphore.enter(member) { admit.call } }
    def try_enter(key, member) = with_semaphore(key) { |semaphore| !semaphore.full? && semaphore.enter(member) }
    def withdraw(key, member) = with_semaphore(key) { |semaphore| semaphore.withdraw(member) }

    # Runs an acquire that doesn't wait. Raises Full if a node refuses it, or has refused another +since+ then.
    # Otherwise the tries of a crowd would hold up the client's other acquires.
    def try_once(key, since)
      refused_at = with_semaphore(key, &:refused_at)
      raise Full if refused_at && refused_at > since

      yield
    rescue Held, Refused
      with_semaphore(key) { |semaphore| semaphore.refused_at = Lockstead.now }
      raise Full
    end

    def leave(key, holds, member)
      with_semaphore(key) do |semaphore|
        passes.delete([key, holds]) if holds && passes[[key, holds]].equal?(member)
        semaphore.leave(member)
      end
    end

    # The leader can't find a deadlock through a caller that it doesn't see. So for each list of +holds+, one member may
    # pass a full semaphore. Returns this member if it has left the queue for that.
    def pass(key, holds, member)
      with_semaphore(key) do |semaphore|
        next if passes.size >= PASSES_MAX || passes.key?([key, holds])

        passes[[key, holds]] = member if semaphore.withdraw(member)
      end
    end

    private

    # A forked child has none of its parent's callers.
    def passes = @passes_by_pid[Process.pid] ||= {}

    def with_semaphore(key)
      @mutex.synchronize do
        semaphore = @semaphores[key] ||= AdmissionSemaphore.new { AT_NODES_MAX }
        result = yield semaphore
        @semaphores.delete(key) if semaphore.empty?
        result
      end
    end
  end
  private_constant :Waiters
end
