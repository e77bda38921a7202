# frozen_string_literal: true

module Lockstead
  # What a client knows about its cluster: the id, the nodes, and the order in which to ask them.
  #
  # The leader's address is only a hint. It may lead nowhere from here, or to something else. Unless it is one of the
  # given endpoints, it is asked only when those fail, and only after it has shown the id of the cluster.
  class Cluster # :nodoc:
    # The shortest time between two checks of the hint, in seconds.
    HINT_CHECK_INTERVAL = 0.5
    # For how many seconds a cluster that has refused a poll counts as older. It may be upgraded.
    OLDER_FOR = 60

    attr_reader :endpoints, :credentials, :timeout, :log, :id, :admission, :chores

    def initialize(endpoints, credentials, timeout, log)
      @endpoints = endpoints
      @credentials = credentials
      @timeout = timeout
      @log = log
      @admission = Admission.new
      @chores = Chores.new(self)
      @refused_poll_at = -Float::INFINITY
      @mutex = Mutex.new
      @id = @named = @leader = @hint = @hint_check = nil
    end

    # Asks until a node decides, and returns the Answer. Only for background threads.
    def call(request, bell = Bell.new, **terms) = Call.new(self, request, bell, **terms).run

    # As +call+, for a release or a clean-up. It queues while many of those are under way, and that time counts towards
    # the timeout.
    def call_in_turn(request) = admission.release(Lockstead.now + timeout) { |give_up| call(request, give_up:) }

    # Whether it keeps a waiter's place between two short requests.
    def takes_polls? = Lockstead.now - @refused_poll_at >= OLDER_FOR
    def note_refused_poll = @refused_poll_at = Lockstead.now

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

    # The best node for a batch; nil if each has failed lately. Single calls then find one that works.
    def batch_node = nodes.find { |node| !node.avoided? && node.takes_batches? }

    def proven_hint = @hint&.then { |hint| hint if hint.proven? }

    # Asks the hint for its cluster id, and rings the bell afterwards. No call waits for that.
    def check_hint(bell)
      @mutex.synchronize do
        next if @hint.nil? || @hint.proven?

        age = @hint_check&.node == @hint ? Lockstead.now - @hint_check.started : Float::INFINITY
        next if age < (@hint_check&.open? ? Call::GRACE : HINT_CHECK_INTERVAL)

        @hint_check&.close
        # Without a thread the check would hold up the call.
        @hint_check = Try.new(self, @hint, nil, bell, fresh: true, limit: Call::GRACE) unless Background.exiting?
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
