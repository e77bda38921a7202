# frozen_string_literal: true

module Lockstead
  # The bound on the callers with the same request that wait at the nodes, where each needs a connection and two
  # threads. Further callers queue here, in order. Only for background threads.
  class Waiters # :nodoc:
    AT_NODES_MAX = 128
    # The fields of an acquire that make its key. With the owner, a nested acquire never queues behind callers that
    # wait for its lock.
    KEY = %i[name names any_of mode limit permits owner schedule unless_done].freeze

    def initialize
      @mutex = Mutex.new
      @lines = {}
    end

    # As the methods of Line, for the line of this +key+.
    def enter(key, member, &admit) = with_line(key) { |line| line.enter(member) { admit.call } }
    def withdraw(key, member) = with_line(key) { |line| line.withdraw(member) }
    def leave(key, member) = with_line(key) { |line| line.leave(member) }

    private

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
