# frozen_string_literal: true

module Lockstead
  # One request that renews several leases. It is one try at one node: a lease that it leaves undecided goes back to
  # the queue. A slow batch stays open meanwhile, because it may still be the first to be answered.
  #
  # A failure that single calls might not have had pauses batches at that address. Silence is one, until the node
  # answers after all: during an election every node is slow.
  #
  # Only the renewer's thread may use it.
  class Batch # :nodoc:
    OPERATIONS_MAX = 256
    BODY_BYTES_MAX = 60_000

    # The first +leases+, as many as fit into one batch.
    def self.fitting(leases)
      bytes = '{"operations":[]}'.bytesize
      leases.first(OPERATIONS_MAX).take_while do |lease|
        (bytes += '{"renew":},'.bytesize + lease.renew_request.body.bytesize) <= BODY_BYTES_MAX
      rescue JSON::GeneratorError
        false # Its own call reports that.
      end
    end

    attr_reader :node

    def initialize(cluster, node, leases, waker, workers)
      @cluster = cluster
      @node = node
      @leases = leases
      @waker = waker
      @workers = workers
      @hedge_delay = leases.map(&:hedge_delay).min
      start(leases, fresh: false)
    end

    # Does what is due without blocking. Returns the news: an Answer for each lease that is decided, and nil for each
    # that must be tried again. A lease gets nil only once. If the batch is slow, an Answer may still follow.
    def advance(now)
      return take(@try.outcome) if @try.outcome

      close if now >= @try.started + Request::GRACE || @leases.none?(&:held?)
      note_silence(now) if !@slow_since && now >= @try.started + @hedge_delay
      over? || @slow_since ? hand_back : {}
    end

    # When +advance+ has something to do, unless the waker is woken earlier.
    def wake_at = @try.started + (@slow_since ? Request::GRACE : @hedge_delay)

    def slow? = !@slow_since.nil?

    # Whether the node has failed or is slow, so that the undecided leases may fare better in a batch to another one.
    def failed? = @failed

    def over? = @over

    # Whether it is slow, and another node has answered since.
    def overtaken? = @slow_since && @cluster.nodes.any? { |node| node != @node && node.answered_at > @slow_since }

    # Drops a lease that another call has decided.
    def forget(lease) = @waiting.delete(lease)

    def close
      @over = true
      @try.close
    end

    private

    def start(leases, fresh:)
      # The leases that still want an answer, and the place of each in the request.
      @waiting = leases.each_with_index.to_h
      request = Request.batch(leases.map { |lease| { renew: lease.renewal } })
      @try = Try.new(@cluster, @node, request, @waker, fresh:, workers: @workers)
    end

    def take(outcome)
      return send_again if outcome.is_a?(Failure) && outcome.kind == :stale && !@slow_since

      @over = true
      @node.resume_batches if slow?
      return decide(outcome) if outcome.is_a?(Answer) && !outcome.code

      @failed = true
      @node.pause_batches unless node_down?(outcome)
      # A proxy may refuse only batches. If the refusal has another reason, the single calls meet it too.
      note(outcome.is_a?(Failure) ? outcome.message : outcome.code) unless @try.response&.client_error?
      hand_back
    end

    # Whether the connection was refused or lost, or the node itself is unavailable.
    def node_down?(outcome)
      return @try.response.node_unavailable? if @try.response

      outcome.is_a?(Failure) && %i[disconnected stale].include?(outcome.kind)
    end

    # The connection was closed while it was idle.
    def send_again
      @node.pool.close_older_than(Float::INFINITY)
      held, ended = @waiting.keys.partition(&:held?)
      held.empty? ? close : start(held, fresh: true)
      ended.to_h { |lease| [lease, nil] }
    end

    def decide(outcome)
      @node.answered
      parts = outcome.body[:answers]
      hand_back.merge(@waiting.to_h { |lease, index| [lease, answer_for(lease, parts[index])] }.compact)
    end

    def answer_for(lease, part)
      shape = ->(body) { Request::RENEWED.call(body) && body[:name] == lease.name }
      answer = Answer.new(@try.response.decision_of_part(part, shape), @try.sent)
      answer if answer.code.nil? || answer.code == 'not_holder'
    rescue Failure => e
      note(e.message)
      nil
    end

    def hand_back
      return {} if @handed_back

      @handed_back = true
      @waiting.transform_values { nil }
    end

    # The idle connections of a silent node may be dead too, as after a firewall forgot them.
    def note_silence(now)
      @slow_since = now
      @node.pause_batches
      @node.pool.close_older_than(@try.started)
      note("no answer within #{@hedge_delay.round(3)} s")
    end

    # The next try asks a node that has failed last.
    def note(trouble)
      @failed = true
      @node.failed
      @cluster.log.debug("a batch of renewals at #{@node.url}: #{trouble}") unless @noted
      @noted = true
    end
  end
  private_constant :Batch
end
