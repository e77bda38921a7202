# frozen_string_literal: true

module Lockstead
  # The releases of this process that may still reach the cluster. Until one does, an acquire with the hold's owner gets
  # the same token, and the release would end that hold under its new caller. A forked child keeps the notes, because
  # its parent's releases are just as dangerous to it.
  #
  # 1. A release is noted before it is sent, unless its hold is known to have no owner. So none has a job's result.
  # 2. A note is dropped only if the call that made it is answered. After a repeat it stays, because another acquire may
  #    have been granted the token before that.
  #
  # Only background threads may use it.
  module LateReleases # :nodoc:
    COUNT_MAX = 10_000

    @mutex = Mutex.new
    # The oldest comes first.
    @notes = {}

    class << self
      # Releases a token whose hold may have an owner, and returns the Answer.
      def release(cluster, name, token)
        note = note_of(name, token)
        is_new = add(note)
        answer = cluster.call_in_turn(Request.release(name, token))
        @mutex.synchronize { @notes.delete(note) } if is_new && final?(answer)
        answer
      end

      # Whether a release could end the hold with these names and this token.
      def may_end?(names, token) = @mutex.synchronize { names.any? { |name| @notes.key?(note_of(name, token)) } }

      # Whether this answer to a release shows that its token is gone for good, so that no other copy can do harm.
      def final?(answer) = [nil, 'not_holder'].include?(answer.code)

      private

      # A note has the name, because the answer for a wrong name says nothing about the token.
      def note_of(name, token) = "#{token} #{name}"

      # Returns whether the note is new.
      def add(note)
        @mutex.synchronize do
          next false if @notes.key?(note)

          @notes.shift if @notes.size >= COUNT_MAX
          @notes[note] = true
        end
      end
    end
  end
  private_constant :LateReleases
end
