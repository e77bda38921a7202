# frozen_string_literal: true

module Lockstead
  # What a client knows about its cluster: the id, the nodes, and the order in which to ask them.
  #
  # The leader's address is only a hint. It may lead nowhere from here, or to something else. Unless it is one of the
  # given endpoints, it is asked only when those fail, and only after it has shown the id of the cluster.
  class Cluster # :nodoc:
    # The shortest time between two checks of the hint, in seconds.
    HINT_CHECK_INTERVAL = 0.5
    # How often a client that sends requests looks up all its endpoints, in seconds.
    REFRESH_EVERY = 30
    # It waits for this long first, so that the look-up of an endpoint that a short script never needs can't delay its
    # exit.
    REFRESH_DELAY = 0.5

    attr_reader :endpoints, :credentials, :timeout, :log, :id, :admission

    def initialize(endpoints, credentials, timeout, log)
      @endpoints = endpoints
      @credentials = credentials
      @timeout = timeout
      @log = log
      @admission = Admission.new
      @refreshed_at = @borrowed_at = -Float::INFINITY
      @mutex = Mutex.new
      @id = @named = @leader = @hint = @hint_check = nil
    end

    # Asks until a node decides, and returns the Answer. Only for background threads.
    def call(request, waker = Waker.new, **terms) = RetryLoop.new(self, request, waker, **terms).run

    # As +call+, for a release. It queues while many of those are under way, and that time counts towards the timeout.
    # It is repeated with the number that +other_use+ names. So the Registry must know of it, or it could end a new use.
    def release(name, token, result: nil)
      admission.release(Lockstead.now + timeout) do |give_up|
        answer = call(Request.release(name, token, result:), give_up:)
        while (use_number = answer.use_number)
          if Lockstead.now >= give_up
            raise Unavailable, "the release of #{name.inspect} has timed out, because its owner acquired it again"
          end

          was_unsure = answer.unsure
          answer = call(Request.release(name, token, result:, use_number:), give_up:)
          answer.unsure ||= was_unsure
        end
        answer
      end
    end

    def given?(node) = endpoints.include?(node)

    # Whether another client is known to talk to another cluster.
    def other?(cluster) = !id.nil? && !cluster.id.nil? && id != cluster.id

    # Whether nothing shows that the response is from another cluster.
    def ours?(response) = response&.cluster_id.nil? || response.cluster_id == id

    # The nodes to ask, the best one first: the leader, and then those whose last failure is the longest ago.
    def nodes
      leader = @leader
      failing, healthy = endpoints.sort_by.with_index { |node, index| [node.failed_at, index] }.partition(&:avoided?)
      healthy.unshift(leader) if healthy.delete(leader)
      [*healthy, *proven_hint, *failing]
    end

    # The first of +nodes+ if that is the leader, without the cost of sorting them; nil otherwise.
    def healthy_leader
      leader = @leader
      leader unless leader&.avoided?
    end

    # Puts a node last. It leads again only once a response says so, however late the next call comes.
    def pass_over(node)
      node.failed
      @leader = @named = nil if node == @leader
    end

    # Looks up all endpoints in the background, unless that was done lately. After a failover, a client needs a node to
    # which it has never connected.
    def refresh_names
      return if Lockstead.now - @refreshed_at < REFRESH_EVERY

      @refreshed_at = Lockstead.now
      return if endpoints.all? { _1.resolver.ip_address? }

      Background.thread do
        Background.interruptible { sleep(REFRESH_DELAY) }
        endpoints.each { _1.resolver.refresh }
      end
    end

    # Whether a waiter that has got no file descriptor +since+ then may ask briefly on an ordinary connection. Its lock
    # could otherwise lie free for ever. One waiter does so at a time, or one per second while no answer comes.
    def borrow?(since)
      return false if Lockstead.now < [since, @borrowed_at].max + 1

      @borrowed_at = Lockstead.now
      true
    end

    def end_borrowing = @borrowed_at = -Float::INFINITY

    # The best node for a batch; nil if each has failed lately. Single calls then find one that works.
    def batch_node = nodes.find { |node| !node.avoided? && node.takes_batches? }

    def proven_hint = @hint&.then { |hint| hint if hint.proven? }

    # Asks the hint for its cluster id, and wakes the caller afterwards. No call waits for that.
    def check_hint(waker)
      @mutex.synchronize do
        next if @hint.nil? || @hint.proven?

        age = @hint_check&.node == @hint ? Lockstead.now - @hint_check.started : Float::INFINITY
        next if age < (@hint_check&.open? ? Request::GRACE : HINT_CHECK_INTERVAL)

        @hint_check&.close
        # Without a thread the check would hold up the call.
        @hint_check = Try.new(self, @hint, nil, waker, fresh: true, limit: Request::GRACE) unless Background.exiting?
      end
    end

    # Takes in what every response of a node says: which cluster this is, and who leads it.
    def learn(response)
      @id ||= response.cluster_id
      follow(response.leader) if @id && response.cluster_id == @id && response.leader != @named
    end

    private

    def follow(address)
      @named = address
      named = address && Endpoints.node(address)
      @leader = endpoints.find { |node| node.url == named&.url }
      @hint = named if named && !@leader && named.url != @hint&.url && may_follow?(named)
    end

    # An https address is never left for one of http. And only an own CA vouches for any node: everybody gets a
    # certificate from the others.
    def may_follow?(node)
      node.scheme == endpoints.first.scheme && (node.scheme == 'http' || !credentials.cert_store.nil?)
    end
  end
  private_constant :Cluster
end
