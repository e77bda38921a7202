# frozen_string_literal: true

module Lockstead
  # One attempt to take a lock. The caller's thread calls +grant+ or +lease+, and +abandon+ if it does not take over the
  # result. Whatever was granted, or may have been, is then given back. But a grant with an owner stays: another program
  # with that owner may have got it too, and count on it.
  class AcquireCall # :nodoc:
    # No lock has this token.
    NO_TOKEN = '0' * 32
    # The shortest time between two requests that wait, in seconds.
    ASK_INTERVAL = 0.1
    # The codes of a grant, and of a lock that was found held.
    DECIDED = [nil, 'held', 'done', 'already_done'].freeze

    # What all acquires of a client share, such as the longest keep that the cluster has allowed.
    Shared = Struct.new(:cluster, :renewer, :cleanup, :keep_checked)

    attr_reader :cluster, :terms

    def initialize(shared, terms, fields, wait: 0, keep: 0)
      @shared = shared
      @cluster = shared.cluster
      @terms = terms
      @fields = { **terms.fields, **fields.compact }
      @wait = [wait, 0].max
      @keep = keep
      @self_wait = SelfWait.new
      @holds = CallerHolds.header(@cluster) if @wait.positive?
      @entry = AdmissionEntry.new(@cluster.admission, may_skip: terms.holders_max > Waiters::AT_NODES_MAX)
      @waker = Waker.new
      @mutex = Mutex.new
      @pid = Process.pid
    end

    # The Answer that grants the lock.
    def grant = in_turn { @mutex.synchronize { Registry.acquire_token(self) { take } } }

    # The lock, which is being renewed.
    def lease
      in_turn do
        @mutex.synchronize do
          take_lease
          @shared.renewer.add(@lease) if @lease
          @lease
        end
      end
    end

    # Stops asking and gives the lock back, without waiting for that. It may be called at any time, and repeatedly.
    # Once the work has begun, +ending+ says how to end the lock: see Lease#finish.
    def abandon(ending = nil)
      return if @pid != Process.pid

      @ending = ending
      @waker.cancel
      Background.start { settle }
    end

    private

    # Runs the block in the background, once the client has a place for it. The time until then counts as waiting.
    #
    # If the callers ahead can't fill the lock, only a node can say that it is full. So a caller asks before it queues.
    def in_turn(&block)
      @start = Lockstead.now
      wait_end = @start + @wait
      key = @fields.values_at(*Waiters::KEY) if @wait.positive?
      begin
        @entry.run(wait_end + @cluster.timeout, key:, wait_end:, holds: @holds) do |give_up|
          @give_up = give_up
          @entry.skipped? ? @cluster.admission.waiters.try_once(key, @start, &block) : block.call
        end
      rescue Waiters::Full
        @entry = AdmissionEntry.new(@cluster.admission)
        retry
      end
    end

    # Gives back what there is to give back, or waits until another thread has done that.
    def settle
      @mutex.synchronize do
        next if @settled

        @settled = true
        @entry.close
        give_back
      end
    rescue Error => e
      @cluster.log.debug("#{@terms.name.inspect} could not be given back: #{e.message}")
    end

    def take_lease
      Registry.begin_acquire(self)
      @lease = Lease.new(@cluster, @shared.renewer, @shared.cleanup, @terms, @fields, @grant, @self_wait.task) if take
    ensure
      Registry.end_acquire(self, @lease)
    end

    # Returns nil if it was abandoned.
    def take
      return if @waker.cancelled?
      raise Unavailable, Background::FORKED if @pid != Process.pid

      wait_for_release if @terms.owner
      check_keep
      queued = @start..(@entry.skipped? ? @start : @start + @wait)
      while ask_until_granted(queued) && crossed_release?
        @grant = nil
        wait_for_release
      end
      @grant
    ensure
      @cluster.log.flush
    end

    # The cluster would answer with the token that is about to be freed.
    def wait_for_release
      while !@waker.cancelled? && Registry.releasing?(self, @waker)
        if Lockstead.now >= @give_up
          raise Unavailable, "no node has answered the earlier release of #{@terms.name.inspect} in time"
        end

        @waker.wait_until(@give_up)
      end
    end

    # A release that began during the request may have ended the grant, or may know its use and still arrive.
    def crossed_release? = @terms.owner && !Registry.accept(self, @grant.value[:token])

    # A keep that is refused only after the work would let every machine do the work. The check changes nothing.
    def check_keep
      return if @keep < Terms::KEPT_MIN || @keep <= @shared.keep_checked

      request = Request.renew(@terms.name, NO_TOKEN, ttl_ms: Input.milliseconds(:keep, @keep), done: true)
      answer = @cluster.call(request, @waker, give_up: @give_up)
      # The acquire meets any other refusal too.
      case answer&.code
      when 'invalid_ttl' then raise answer.keep_refused(@keep)
      when 'not_holder' then @shared.keep_checked = [@shared.keep_checked, @keep].max
      end
    end

    # All tries have the same id, so that an answer that was lost doesn't cost the lock. A busy client first asks
    # without a wait: the acquire of a free lock then keeps its place until the answer.
    def ask_until_granted(queued)
      begin_request_id
      tries_first = @entry.busy?
      while (answer = ask(plan = PollPlan.new(queued, tries_first:, busy: @entry.busy?)))
        continued = plan.continued?(answer.sent)
        @cancel.has_place = continued && answer.code == 'held' if DECIDED.include?(answer.code)
        JobWarnings.pass_on(@cluster.log, @terms.name, answer.warnings)
        raise already_done(answer) if answer.code == 'already_done'

        if answer.code == 'held' && (continued || Lockstead.now < queued.end)
          @waker.wait_until(answer.sent + ASK_INTERVAL) until tries_first || Lockstead.now >= answer.sent + ASK_INTERVAL
          tries_first = false
        elsif answer.code && @terms.pool?
          raise answer.pool_refused
        elsif answer.deadline > Lockstead.now
          return @grant = answer
        else
          discard_expired
        end
      end
    ensure
      @grant ? @cancel.cancel_except(@fields, @grant) : @cancel.cancel_all(@fields)
    end

    def begin_request_id
      @cancel = CleanupCancel.new(@cluster, @shared.cleanup)
      @fields = @fields.merge(request_id: SecureRandom.hex(16))
    end

    def ask(plan)
      request = Request.acquire(plan, @holds) { fields_for_try }
      call = RetryLoop.new(@cluster, request, @waker, give_up: @give_up, on_trouble: @entry.method(:note_trouble))
      request.wait.positive? ? @entry.begin_wait : @entry.begin_request
      answer = call.run
      @entry.note_answer(answer) if answer && DECIDED.include?(answer.code)
      answer
    ensure
      @cancel.note(call)
    end

    # This runs just before a try is sent, because only then does a new client know which cluster it talks to. A nested
    # acquire has no labels: they would replace those of the outer one.
    def fields_for_try
      Thread.handle_interrupt(Background::DEFER) do
        next @fields.except(:metadata) if @terms.owner && Registry.nested?(self)

        @self_wait.check(@cluster, @terms) if @wait.positive?
        @fields
      end
    end

    def already_done(answer)
      warnings = @terms.schedule&.warnings(answer.body[:error])
      warnings&.each { |warning| @cluster.log.warn("#{@terms.name.inspect}: #{warning}") }
      answer.already_done(@terms.name)
    end

    # The cluster may count an expired grant for longer than we may. It would be in the way of the next request.
    def discard_expired
      @cancel.cancel_all(@fields, granted: true)
      begin_request_id
      raise Unavailable, 'the lock had expired when the answer came: use a longer TTL' if Lockstead.now > @give_up
    end

    # A lease that no work has used is only withdrawn if it has an owner.
    def give_back
      if @lease && (@ending || !@terms.owner)
        @lease.finish(@ending || 0)
      elsif @lease
        @lease.withdraw
      elsif @grant && !@terms.owner
        @cancel.cancel_all(@fields, granted: true)
      end
    end
  end
  private_constant :AcquireCall
end
