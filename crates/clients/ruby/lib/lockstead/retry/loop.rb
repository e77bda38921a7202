# frozen_string_literal: true

module Lockstead
  # The retry loop of one request, which sends tries until a node decides. Acquires, renewals, releases and cancels all
  # use it.
  #
  # A try that fails is followed by one at the next node, with a pause after each round. A try that is slow is hedged:
  # it stays open while the next one starts, and the first answer wins. A try that waits for a lock is never hedged.
  #
  # One background thread drives the loop: +run+ does that to the end, and +advance+ does what is due without blocking.
  class RetryLoop # :nodoc:
    # How many more tries eager hedging may keep open. Its pace then halves, so that a late answer finds its try.
    EAGER_TRIES = 4
    KEY_REFUSED = %w[unauthenticated forbidden].freeze

    # No try begins after +give_up+, except the first. After +hedge_delay+ seconds without an answer the next node is
    # asked. +pause+ is the first pause between rounds. A +persistent+ call goes on even if every address is wrong.
    # The tries run on +workers+, or each in a new thread. +on_trouble+ gets +trouble+ after each try that fails or is
    # slow. With +hedges_eagerly+, the only endpoint gets more copies, because any of them may lead to a dead host.
    def initialize(cluster, request, waker, give_up: Lockstead.now + cluster.timeout, hedge_delay: 1,
                   pause: 0.05, persistent: false, hedges_eagerly: false, workers: nil, on_trouble: nil)
      @cluster = cluster
      @request = request
      @waker = waker
      @give_up = give_up
      @hedge_delay = hedge_delay
      @pause = [pause, hedge_delay].min
      @persistent = persistent
      @hedges_eagerly = hedges_eagerly
      @workers = workers
      @on_trouble = on_trouble
      @started = @next_at = Lockstead.now
      @tries = [] # The open ones, the oldest first.
      @ended = []
      @slow = []
      @asked = []
      @failures = {}
      @rests_until = {}
      @refused_keys = []
      @wait_factors = Hash.new(1)
    end

    # Returns the Answer, or raises Unavailable. Returns nil if the waker is cancelled before there is an answer.
    def run
      until @waker.cancelled?
        answer = advance
        return answer if answer

        @waker.wait_until(wake_at)
      end
      pass_over_silent_nodes
      hear_out
    ensure
      close
    end

    # Returns the Answer if there is one, or raises Unavailable.
    def advance
      answer = collect
      return answer if answer

      now = Lockstead.now
      @give_up = [@give_up, now + Background::EXIT_MAX].min if Background.exiting?
      @poll ? check_wait(now) : note_slow_tries(now)
      raise final_error if over?(now)

      start_next(now) if may_start?(now)
      nil
    end

    # When +advance+ has something to do, unless the waker is woken earlier.
    def wake_at
      return @poll.overdue_at if @poll

      now = Lockstead.now
      return last_answer_due if now >= @give_up

      next_slow = @tries.find { |try| !@slow.include?(try) }
      [@crowded ? now + @pause : @next_at, @give_up, next_slow ? next_slow.started + @hedge_delay : @give_up].min
    end

    # Whether the only try is open and not yet slow, so that +advance+ has nothing to do.
    def quiet?(now) = @tries.size == 1 && @latest.outcome.nil? && !@poll && !@hint_wanted && now < @next_at

    def close
      @poll = nil
      @tries.each(&:close)
      @ended.concat(@tries)
      @tries = []
    end

    # Whether every node has been tried in vain, and the pause after that is over; or an answer is overdue.
    def stalled?(now)
      @tries.empty? ? @paused && @asked.empty? && now >= @next_at : now - @tries.first.started > Request::GRACE
    end

    # Whether every endpoint has failed or is slow.
    def failing? = @cluster.endpoints.all? { |node| @failures.key?(node) }

    # After +close+: whether a try other than the answered one may have taken effect.
    def unsure? = @unsure || @ended.any?(&:may_have_taken_effect?)

    # What went wrong at each endpoint; nil if nothing did.
    def trouble = (Failure.list(@failures) if @failures.any?)

    private

    def final_error
      return Refused.new(@failures.values.first.message, code: 'clock_ahead') if clock_ahead?

      Unavailable.new("no node could serve the request: #{trouble || 'no answer'}")
    end

    def clock_ahead? = failing? && @failures.each_value.all? { |failure| failure.kind == :clock_ahead }

    def collect
      while (try = @tries.find(&:outcome))
        forget(try)
        @cluster.end_borrowing if @request.plan&.borrowing
        outcome = try.outcome
        next failed(try, outcome) if outcome.is_a?(Failure)
        next ask_again(try.node) if another_key?(try)

        try.node.answered unless outcome.code == 'wrong_cluster'
        close
        outcome.unsure = unsure?
        return outcome
      end
    end

    # Lets the next call start elsewhere, because callers may always leave before a try counts as slow. The silence of a
    # wait says nothing. If its node hangs, the cancel that follows finds that out.
    def pass_over_silent_nodes
      @tries.each do |try|
        waiting = try.wait.positive? && try.sent
        @cluster.pass_over(try.node) if !waiting && !try.heard? && try.node.answered_at < try.started
      end
    end

    # A request that is on its way can't be withdrawn, so its answer is the surest way to learn what it did.
    def hear_out
      limit = Lockstead.now + @hedge_delay
      until (answer = collect) || @poll || @tries.none?(&:sent) || Lockstead.now >= limit
        @waker.wait_until(limit)
      end
      answer
    end

    def another_key?(try)
      KEY_REFUSED.include?(try.outcome.code) && @cluster.credentials.replace_key(@refused_keys << try.key)
    end

    def forget(try)
      @tries.delete(try)
      @slow.delete(try)
      @poll = nil if @poll&.try == try
    end

    def abandon(try)
      try.close
      forget(try)
      @ended << try if try.may_have_taken_effect?
    end

    def failed(try, failure)
      @unsure ||= try.may_have_taken_effect?
      if failure.kind == :stale
        try.node.close_idle
        ask_again(try.node)
      else
        note(try.node, failure)
        rest(try.node, failure.retry_after) if failure.retry_after && @request.acquire?
        @next_at = Lockstead.now if try == @latest
      end
    end

    # Leaves an overloaded node alone. Only acquires do that: a holder can't afford the pause.
    def rest(node, seconds) = @rests_until[node] = Lockstead.now + (seconds.clamp(0, Request::GRACE) * rand(1.0..1.5))

    def ask_again(node)
      @again = node
      @next_at = Lockstead.now
    end

    def note(node, failure)
      if failure.kind == :local
        @starved_at ||= Lockstead.now
      else
        @starved_at = nil
        node.failed
      end
      @failures[node] = failure if @cluster.given?(node)
      @on_trouble&.call(trouble)
      @cluster.log.debug("#{@request} at #{node.url}: #{failure.message}")
    end

    # The idle connections of a silent node may be dead too, as after a firewall forgot them.
    def note_silence(try, failure)
      try.node.pool.close_older_than(try.started)
      note(try.node, failure)
    end

    def note_slow_tries(now)
      @tries.each do |try|
        next if now - try.started < @hedge_delay || @slow.include?(try)

        @slow << try
        note_silence(try, Failure.new("no answer within #{@hedge_delay.round(3)} s")) unless misconfigured?(try.node)
      end
    end

    def misconfigured?(node) = @failures[node]&.kind == :misconfigured

    def check_wait(now)
      try = @poll.try
      failure = @poll.check(now)
      return unless failure

      try.close
      return if try.outcome.is_a?(Answer) # It came at the last moment, and has woken this thread.

      abandon(try)
      # Behind one address, any idle connection may lead to the same dead host.
      try.node.close_idle
      note(try.node, failure)
      @wait_factors[try.node] = [@wait_factors[try.node] * 2, Request::GRACE].min
      @next_at = now
    end

    def over?(now)
      return false if @poll || @latest.nil? || @again || @tries.any?(&:outcome)

      now >= @give_up ? now >= last_answer_due : !@persistent && hopeless?(now)
    end

    def last_answer_due = @tries.map { |try| (try.sent || try.started) + Request::GRACE }.max || @give_up

    # Whether the addresses or the caller's clock are wrong, so that a long wait would be in vain.
    def hopeless?(now)
      return false unless failing?

      kinds = @failures.values.map(&:kind)
      return true if kinds.all?(:misconfigured) || clock_ahead?

      @cluster.id.nil? && (kinds - %i[stranger misconfigured]).empty? && now - @started >= @cluster.timeout
    end

    def may_start?(now)
      return false if @poll
      return true if @latest.nil? || @again

      hint = @cluster.proven_hint if @hint_wanted
      now < @give_up && (now >= @next_at || (hint && !@asked.include?(hint)))
    end

    def start_next(now)
      @hint_wanted = false
      node = @again || next_node(now) || next_round(now)
      @again = nil
      return unless node

      @crowded = @tries.any? && !room?(now)
      start(node, now) unless @crowded
    end

    def room?(now)
      @tries.size < @cluster.endpoints.size + 2 + (@hedges_eagerly ? EAGER_TRIES : 0) || close_overdue_try(now)
    end

    # Closes the oldest try if its answer is overdue. Returns whether it did.
    def close_overdue_try(now)
      oldest = @tries.first
      return false unless oldest && now - oldest.started > Request::GRACE

      abandon(oldest)
      true
    end

    def next_node(now)
      leader = @cluster.healthy_leader unless @latest
      return leader if leader

      @cluster.nodes.find do |node|
        next false if @asked.include?(node) || now < @rests_until.fetch(node, now)

        open = @tries.select { |try| try.node == node }
        open.empty? || now - open.last.started >= delay(open.size - 1)
      end
    end

    # The time before another try at the same node doubles with each of the +others+ that are open there.
    def delay(others)
      return @hedge_delay * (others > EAGER_TRIES ? 2 : 1) if @hedges_eagerly

      [@hedge_delay * (2**others), Request::GRACE].min
    end

    # Returns the first node of the new round, or nil if the round begins with a pause.
    def next_round(now)
      want_hint
      @asked.clear
      node = next_node(now) if @tries.include?(@latest)
      return node if node

      @next_at = [now + (@pause * rand(0.5..1.0)), *@rests_until.values.select { _1 > now }].min
      @pause = [@pause * 2, @hedge_delay].min
      @paused = true
      @crowded = false
      nil
    end

    def want_hint
      @cluster.check_hint(@waker)
      @hint_wanted = @cluster.proven_hint.nil?
    end

    # A silence has closed the idle connections, except those that were answered since. If such an answer has decided a
    # call, its connection leads to a node that works, whereas a new one may not.
    def trusts_idle?(node)
      @persistent && @cluster.endpoints.one? && @slow.include?(@latest) && node.answered_at > @latest.started
    end

    def start(node, now)
      # All endpoints have just failed others, such as this renewal's batch.
      want_hint if @persistent && @latest.nil? && node.avoided?
      @request.plan&.borrowing = @starved_at && @cluster.borrow?(@starved_at)
      fresh = @tries.any? { |try| try.node == node } && !trusts_idle?(node)
      @latest = Try.new(@cluster, node, @request, @waker, fresh:, workers: @workers)
      @tries << @latest
      @asked << node
      @next_at = now + @hedge_delay
      @poll = PollTimeout.new(@latest, @wait_factors[node], @give_up) if @latest.wait.positive?
    end
  end
  private_constant :RetryLoop
end
