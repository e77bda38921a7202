# frozen_string_literal: true

module Lockstead
  # The leases of all clients of this process. Acquires with the same owner and terms get the same token, and no release
  # may free the lock under another lease of that token.
  #
  # 1. A release is sent only when the last lease of its token has ended.
  # 2. It is put off while an acquire for a lease is in flight that may have been answered with that token.
  # 3. An acquire with an owner is not sent while such a release is in flight. If one begins during the acquire, a grant
  #    of that token is asked for again.
  #
  # Only background threads may use it. They hold back interrupts, so each entry that they make is also removed.
  module Registry # :nodoc:
    # A release in flight, and the wakers of the acquires that wait for it. The +terms+ of a bare token may be nil.
    Release = Struct.new(:cluster, :name, :terms, :wakers) do
      def affects?(acquire)
        return false if cluster.other?(acquire.cluster)

        terms ? terms.same_hold?(acquire.terms) : acquire.terms.names.include?(name)
      end
    end

    @mutex = Mutex.new
    @pid = nil

    class << self
      # Notes an acquire for a lease. +end_acquire+ must follow.
      def begin_acquire(acquire)
        return unless acquire.terms.owner

        synchronize do
          @acquires[acquire] = true
          @freed[acquire] = []
        end
      end

      # +lease+ is the result of the acquire, or nil. It is lost at once if its bare token was released meanwhile.
      def end_acquire(acquire, lease)
        change do
          @acquires.delete(acquire)
          if @freed.delete(acquire)&.include?(lease&.token)
            lease.lose('not_holder')
          elsif lease
            (hold_of(lease) || add(Hold.new(lease))).join(lease)
          end
          holds_for(acquire)
        end
      end

      # Yields to acquire a bare token. No release is put off for that, so one may cross the grant: see +accept+.
      def acquire_token(acquire)
        synchronize { @freed[acquire] = [] } if acquire.terms.owner
        yield
      ensure
        synchronize { @freed.delete(acquire) } if acquire.terms.owner
      end

      # Whether an acquire with an owner may use this token: no release of it has begun since the acquire last asked.
      # A caller that gets the bare token also drops a release that was put off, which would end its use.
      def accept(acquire, token)
        synchronize do
          next false if @freed.fetch(acquire, []).slice!(0..).include?(token)

          holds_for(acquire).each { _1.join_bare if _1.token == token } unless @acquires.key?(acquire)
          true
        end
      end

      # Whether a release is in flight that may free the token which this acquire would get. Its end wakes the caller.
      def releasing?(acquire, waker)
        synchronize do
          @releases.each_key.select { |release| release.affects?(acquire) }.each { _1.wakers |= [waker] }.any?
        end
      end

      # Whether a lease holds the very lock that this acquire asks for.
      def nested?(acquire) = synchronize { holds_for(acquire).any?(&:held?) }

      # The holds of this lock that a task has taken, and still holds.
      def held_by(task, cluster, name)
        synchronize { holds(name).select { |hold| hold.held_by?(task) && !hold.cluster.other?(cluster) } }
      end

      # Yields to mark the lock as kept, and then removes the lease. No other lease releases the lock before +time+.
      def keep(lease, time)
        synchronize { hold_of(lease)&.keep_until(time) }
        yield
      ensure
        withdraw(lease)
      end

      # Removes a lease that has ended. Yields if the release is to be sent now, and returns nil otherwise.
      def release(lease)
        release = synchronize do
          hold = hold_of(lease)
          settle(hold) if hold&.leave(lease)
        end
        yield if release
      ensure
        end_release(release) if release
      end

      # Removes a lease that wants no release. One is sent only if another lease has left it to this one.
      def withdraw(lease) = change { [*hold_of(lease)].each { |hold| hold.withdraw(lease) } }

      # Removes a lease that was lost or garbage-collected.
      def forget(lease) = change { [*hold_of(lease)].each { |hold| hold.forget(lease) } }

      # Ends the leases of a bare token as lost, and then yields to send its release.
      def release_token(cluster, name, token)
        release = Release.new(cluster, name, nil, [])
        leases = synchronize do
          hold = holds(name).find { |other| other.token == token && !other.cluster.other?(cluster) }
          remove(hold) if hold
          release.terms = hold&.terms
          begin_release(release, token)
          hold ? hold.leases.each { |lease| lease.lose('not_holder') } : []
        end
        leases.each(&:retire)
        yield
      ensure
        end_release(release)
      end

      private

      # A forked child holds none of its parent's locks. Ruby itself unlocks the mutex there.
      def synchronize
        @mutex.synchronize do
          reset if @pid != Process.pid
          yield
        end
      end

      def reset
        @pid = Process.pid
        # Each hold is listed under each of its names.
        @holds = {}
        # The acquires for a lease that have an owner.
        @acquires = {}
        # For each acquire with an owner, the tokens whose release has begun while it was in flight.
        @freed = {}
        @releases = {}.compare_by_identity
      end

      def holds(name) = @holds.fetch(name) { [] }
      def hold_of(lease) = holds(lease.terms.name).find { |hold| hold.token == lease.token }
      def holds_for(acquire) = holds(acquire.terms.name).select { |hold| hold.answers?(acquire) }

      def add(hold)
        hold.terms.names.each { |name| (@holds[name] ||= []) << hold }
        hold
      end

      def remove(hold)
        hold.terms.names.each do |name|
          @holds[name]&.delete(hold)
          @holds.delete(name) if holds(name).empty?
        end
      end

      # The block returns the holds that it has changed. Nobody waits for the releases that this makes due.
      def change
        synchronize { yield.to_h { |hold| [hold, settle(hold)] } }.compact.each do |hold, release|
          Background.start do
            hold.release
          ensure
            end_release(release)
          end
        end
      end

      # Removes a hold that nobody needs any more. Returns its Release, if one is to be sent.
      def settle(hold)
        return if hold.held? || @acquires.any? { |acquire, _| hold.answers?(acquire) }

        remove(hold)
        return unless hold.release_due?

        Release.new(hold.cluster, hold.terms.name, hold.terms, []).tap { |release| begin_release(release, hold.token) }
      end

      def begin_release(release, token)
        @releases[release] = true
        @freed.each { |acquire, freed_tokens| freed_tokens << token if release.affects?(acquire) }
      end

      def end_release(release) = synchronize { @releases.delete(release) && release.wakers.each(&:wake) }
    end
  end
  private_constant :Registry
end
