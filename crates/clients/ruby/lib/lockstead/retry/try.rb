# frozen_string_literal: true

module Lockstead
  # One request to one node, in the thread of a Worker. It wakes its owner when it has an outcome.
  class Try # :nodoc:
    # The limit for each step of a try that has no thread, in seconds: nobody could close it.
    INLINE_STEP_MAX = 2
    # How long +close+ waits for the thread, in seconds.
    CLOSE_MAX = 0.1
    # Compression is off, so that the limit on a response's size holds.
    HEADERS = { 'content-type' => 'application/json', 'accept-encoding' => 'identity' }.freeze

    # +sent+ is when the request left, or nil. +outcome+ is an Answer or a Failure, or nil while the try is open.
    attr_reader :node, :started, :sent, :outcome, :wait
    # The Response to the request, if a whole one has come.
    attr_reader :response

    # Without a +request+ it only asks for /livez. With +fresh+ it uses a new connection. +limit+ is for each step, in
    # seconds. Without +workers+ it gets a worker of its own.
    def initialize(cluster, node, request, waker, fresh: false, limit: nil, workers: nil)
      @cluster = cluster
      @node = node
      @request = request
      @waker = waker
      @fresh = fresh
      @started = Lockstead.now
      @wait = request ? request.wait : 0
      @in_crowd = wait.positive? && request.plan.in_crowd?
      cluster.refresh_names
      job = proc { perform { Background.interruptible { talk(limit) } } }
      @worker = workers ? workers.run(self, &job) : Worker.start(self, &job)
      @worker&.retire unless workers
      perform { talk(INLINE_STEP_MAX) } unless @worker
    end

    # The key that was sent.
    def key = @key&.call

    # Whether the head of any HTTP response has come.
    def heard? = @heard

    def may_have_taken_effect? = !sent.nil? && !(outcome.is_a?(Failure) && outcome.nothing_done?)

    def open? = outcome.nil? && @worker&.alive?

    # Closes the connection, which withdraws a request that waits. An answer that has come stays.
    def close
      @worker.interrupt(Background::Closed.new('no answer'), CLOSE_MAX) if open?
    end

    private

    def pool = @in_crowd ? node.crowd_pool : node.pool

    def perform
      @connection = (pool.take unless @fresh) || Connection.new(node, @cluster.credentials.cert_store)
      @reused = !@connection.idle_since.nil?
      outcome = yield
    rescue StandardError, NoMemoryError => e
      outcome = e.is_a?(Failure) ? e : Failure.new(e.message)
    ensure
      outcome && @whole ? pool.put(@connection) : @connection&.close
      @outcome = outcome || Failure.new('the program is ending')
      @waker.wake
    end

    # The first try asks for the id of the cluster before, so that no other cluster can ever grant a lock.
    def talk(limit)
      connect(limit)
      return probe unless @request

      probe unless @cluster.id
      key = @cluster.credentials.key
      @key = -> { key }
      response = @cluster.ours?(@probed) ? send_request(key) : @probed
      Answer.new(@cluster.ours?(response) ? response.decision(@request.shape) : wrong_cluster, sent)
    rescue Failure, Background::Closed
      raise
    rescue StandardError => e
      raise diagnose(e)
    end

    # A socket gets its descriptor only after the look-up, which many may share. So this checks again afterwards.
    def connect(limit)
      return @connection.open(limit) if @reused || !@request&.plan&.busy?

      spared = @in_crowd ? Pool::SPARED_BY_WAITERS : Pool::SPARED_BY_ACQUIRES
      Pool.spare_last_descriptors(spared)
      @connection.open(limit)
      Pool.spare_last_descriptors(spared, @connection.descriptor)
    end

    # An address that the cluster named gets no key with this: it may lead to anybody.
    def probe
      @probed = exchange('/livez', nil, (@cluster.credentials.key if @cluster.given?(node)))
      node.round_trip = Lockstead.now - started
      node.answered if !@request && @probed.cluster_id && @cluster.ours?(@probed)
      Answer.new({}, started)
    end

    def send_request(key)
      @sent = Lockstead.now
      @response = exchange(@request.path, @request.body(sent), key, @request.holds)
      node.round_trip = Lockstead.now - sent if wait.zero?
      response
    end

    def exchange(path, body, key, holds = nil)
      headers = HEADERS.dup
      headers['lockstead-cluster'] = @cluster.id if @cluster.id
      headers['lockstead-holds'] = holds if holds
      headers['authorization'] = "Bearer #{key}" if key
      @whole = false
      response = @connection.exchange(path, body, headers) { @heard = true }
      @whole = true
      @cluster.learn(response)
      response
    end

    def wrong_cluster
      raise Failure, 'it belongs to another cluster' unless @cluster.given?(node)

      message = "#{node.url} belongs to another cluster than the nodes before it: check the endpoints. If the " \
                'cluster was restored from a backup, make a new client.'
      { error: { code: 'wrong_cluster', message: } }
    end

    def diagnose(error)
      return Failure.new(error.message, :local) if error.is_a?(Errno::EMFILE)

      # Net::HTTP connects again if it sees that a kept connection is closed.
      @sent = nil if error.is_a?(Errno::ECONNREFUSED)
      return Failure.new(error.message, :stale) if @reused && !@heard && !error.is_a?(Timeout::Error)

      Diagnosis.of(error, node)
    end
  end
  private_constant :Try
end
