# frozen_string_literal: true

module Lockstead
  # One call of the API: what is sent, and which fields its response must have.
  class Request # :nodoc:
    ACQUIRE = '/v1/locks/acquire'
    # For how long a request may be unanswered after its wait, in seconds: the nodes themselves give up after 5.
    GRACE = 6

    # Shapes of responses. Each checks the fields that the client or its caller reads.
    HOLDERS = lambda do |list|
      list.is_a?(Array) && list.all? { _1 in { fence: Integer, expires_in_ms: Integer } } &&
        list.all? { _1[:metadata] in Hash | nil }
    end
    # A restored cluster also says +held+ for a while, but nobody holds the lock.
    HELD = lambda do |error|
      error in { name: String, holders: HOLDERS, holder_count: Integer, permits_taken: Integer } |
               { code: 'held', hold_off_ms: Integer }
    end
    RENEWED = ->(body) { body in { ttl_ms: Integer, expires_in_ms: Integer } }
    GRANTED = lambda do |body|
      (body in { name: String, token: String, fence: Integer }) && RENEWED.call(body) &&
        (body.values_at(:waited_ms, :renewed) in [Integer | nil, true | false | nil])
    end
    ANY = ->(body) { body.is_a?(Hash) }
    NAMED = ->(body) { body in { name: String } }
    FOUND = ->(body) { body in { name: String, holders: HOLDERS } }
    PAGE = ->(body) { (body in { locks: Array => locks, next: String | nil }) && locks.all?(NAMED) }
    JOB = ->(body) { NAMED.call(body) && (body[:last_success] in { fence: Integer } | nil) }
    DECLARED = ->(body) { body in { name: String, next_period: String } }
    BROKEN = ->(body) { body in { fence: Integer, free_in_ms: Integer } }

    class << self
      # +plan+ is a PollPlan, and +holds+ comes from CallerHolds. The block gives the fields anew for each try.
      def acquire(plan, holds, &fields) = new(ACQUIRE, GRANTED, fields, plan, holds)
      def renew(name, token, **terms) = new('/v1/locks/renew', RENEWED, { name:, token:, **terms }.compact)
      def release(name, token, **more) = new('/v1/locks/release', NAMED, { name:, token:, **more }.compact)
      def break_lock(fields) = new('/v1/admin/locks/break', BROKEN, fields)
      def declare_job(fields) = new('/v1/jobs/declare', DECLARED, fields)
      def get(name) = new("/v1/locks/get?#{URI.encode_www_form(name:)}", FOUND)
      def job(name) = new("/v1/jobs/get?#{URI.encode_www_form(name:)}", JOB)
      def list(prefix, after) = new("/v1/locks/list?#{URI.encode_www_form(prefix:, after:, limit: 1000)}", PAGE)

      # +fields+ are those of the acquire.
      def cancel(fields, except_fence)
        new('/v1/locks/cancel', ANY, { **fields.slice(:name, :names, :any_of, :request_id), except_fence: }.compact)
      end

      def batch(operations)
        shape = ->(body) { (body in { answers: Array => answers }) && answers.size == operations.size }
        new('/v1/locks/batch', shape, { operations: })
      end
    end

    attr_reader :path, :shape, :plan, :holds

    def initialize(path, shape, fields = nil, plan = nil, holds = nil)
      @path = path
      @shape = shape
      @fields = fields
      @plan = plan
      @holds = holds
    end

    # For how many seconds a try that is sent now may wait for the lock.
    def wait = @plan ? @plan.wait(Lockstead.now) : 0

    # The JSON of a try that is sent at +time+; nil for a GET.
    def body(time = nil)
      return @body ||= @fields && JSON.generate(@fields) unless @plan

      JSON.generate({ **@fields.call, **@plan.fields(time) })
    end

    def acquire? = path == ACQUIRE

    def to_s = path[/[^?]*/]
  end
  private_constant :Request
end
