# frozen_string_literal: true

module Lockstead
  # The connections of one watch, one after the other. Each resumes where the one before it stopped.
  #
  # Only background threads may use it.
  class Watcher # :nodoc:
    # After so many seconds without a byte the connection is dead: a node sends something every 5 s.
    SILENCE_MAX = 15
    # The pause between two rounds through the endpoints doubles from the first to the second, in seconds.
    PAUSE_MIN = 0.05
    PAUSE_MAX = 1
    # A stream that lasts so many seconds ends an outage. A shorter one may be from a node that closes at once.
    STABLE = 1
    # With these statuses every node would refuse the watch.
    REFUSALS = %w[400 401 403].freeze
    WRONG_PATHS = 'no node knows the path of the watch: check the paths of the endpoints'

    def initialize(cluster, query, after)
      @cluster = cluster
      @query = query
      @after = after
      @give_up = Lockstead.now + cluster.timeout
      @opened = @warned = false
      @pause = PAUSE_MIN
      @failures = {}
      @refused_keys = []
      @outage = Outage.new(cluster.endpoints, after)
    end

    # Yields each Event, and ends only by an error. The order of the nodes is random, so that watchers spread.
    def run(&)
      nodes = @cluster.endpoints.shuffle
      loop do
        nodes.each { |node| note(node, follow(node, &), &) }
        sleep(@pause * rand(0.5..1.0))
        @pause = [@pause * 2, PAUSE_MAX].min
      end
    end

    private

    # Reads from one node for as long as that works, and returns the Failure that ended it.
    def follow(node, &)
      connection = Connection.new(node, @cluster.credentials.cert_store)
      key = @cluster.credentials.key
      headers = { 'accept' => 'text/event-stream', 'accept-encoding' => 'identity',
                  'authorization' => key && "Bearer #{key}" }.compact
      path = "/v1/locks/watch?#{URI.encode_www_form({ **@query, after: @after }.compact)}"
      connection.open(timeout)
      connection.stream(path, headers) do |head|
        head.code == '200' ? read(connection, head, &) : refusal(head, key)
      end
    rescue Error, Background::Closed
      raise
    rescue Failure => e
      e
    rescue Timeout::Error
      Failure.new('no answer in time')
    rescue StandardError => e
      Diagnosis.of(e, node)
    ensure
      connection&.close
    end

    # Until a stream has opened, one silent node must not use up the whole timeout.
    def timeout
      return SILENCE_MAX if @opened

      [@cluster.timeout / @cluster.endpoints.size, @give_up - Lockstead.now].min.clamp(1, SILENCE_MAX)
    end

    def read(connection, head, &)
      return Failure.new('HTTP 200, but not an event stream') unless head.content_type&.casecmp?('text/event-stream')

      @opened = true
      @failures.clear
      @refused_keys.clear
      stable_at = Lockstead.now + STABLE
      reader = EventReader.new(@after)
      connection.each_piece(head, SILENCE_MAX) { |bytes| reader.feed(bytes) { |event| @outage.delivered(event, &) } }
      Failure.new('it closed the connection')
    ensure
      @after = reader.id if reader
      recovered if stable_at && Lockstead.now >= stable_at
    end

    def recovered
      @warned = false
      @pause = PAUSE_MIN
    end

    # Raises the error that the response stands for, unless another node or another key may do better.
    def refusal(head, key)
      answer = Answer.new(Response.new(head).decision(->(_) { false }))
      return Failure.new("it doesn't know the path of the watch", :wrong_path) if answer.code == 'not_found'
      if RetryLoop::KEY_REFUSED.include?(answer.code) && @cluster.credentials.replace_key(@refused_keys << key)
        return Failure.new('it refused the old key', :old_key)
      end

      answer.value if REFUSALS.include?(head.code)
      Failure.new(answer.body[:error][:message] || answer.code)
    end

    def note(node, failure, &)
      @cluster.log.debug("/v1/locks/watch at #{node.url}: #{failure.message}")
      return if failure.kind == :old_key

      @failures[node] = failure
      raise Refused.new(WRONG_PATHS, code: 'not_found') if everywhere?(:wrong_path)

      if @opened
        @cluster.log.warn("a watch was interrupted and is tried again: #{node.url}: #{failure.message}") unless @warned
        @warned = true
        @outage.ended(node, failure, &)
      elsif Lockstead.now >= @give_up || everywhere?(:misconfigured)
        raise Unavailable, "no node could serve the request: #{Failure.list(@failures)}"
      end
    end

    def everywhere?(kind) = @cluster.endpoints.all? { |node| @failures[node]&.kind == kind }
  end
  private_constant :Watcher
end
