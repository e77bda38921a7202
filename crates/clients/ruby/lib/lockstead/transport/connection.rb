# frozen_string_literal: true

module Lockstead
  # One HTTP connection to a node, for one request at a time.
  class Connection # :nodoc:
    # The most that is read of a response's head and of its body.
    HEAD_BYTES_MAX = 256 * 1024
    BODY_BYTES_MAX = 32 * 1024 * 1024
    # An idle connection is not used after so many seconds.
    IDLE_MAX = 30

    # A limit on what a socket reads.
    module Budget
      attr_writer :bytes_left

      def read_nonblock(length, buffer = nil, exception: true)
        data = super
        raise Failure, 'the response is too large' if data.is_a?(String) && (@bytes_left -= data.bytesize).negative?

        data
      end
    end

    # Net::HTTP with a limit on what it reads. On its own it reads a header line of any length.
    class Session < Net::HTTP
      attr_writer :resolver

      # It is nil if the socket is a stand-in, as under WebMock.
      def descriptor = IO.try_convert(@socket&.io)&.fileno

      def allow(bytes)
        @allowed = bytes
        @budget&.bytes_left = bytes
      end

      # Yields a chunked body as it comes. Net::HTTP's own reader waits for two more bytes even if it is interrupted.
      def each_chunk(&block)
        while (size = @socket.readline.hex).positive?
          @socket.read(size, Net::ReadAdapter.new(block))
          @socket.readline
        end
      end

      private

      # Net::HTTP also calls this when it sees that a kept connection is closed. TLS still checks the name.
      def connect
        @ipaddr = AddressRace.winner(@resolver.addresses, open_timeout)
        super
      end

      def on_connect
        @budget = @socket.io.extend(Budget)
        @budget.bytes_left = @allowed
      end
    end

    # A count of this process's forks. A child has a copy of every socket that was open, and the node does not see such
    # a connection close. A request that waited on it would stay in the queue after its program died.
    module Forks
      @count = 0
      class << self
        attr_accessor :count
      end

      def _fork = super.tap { Forks.count += 1 }

      Process.singleton_class.prepend(self)
    end

    # When the last response ended; nil if there was none.
    attr_reader :idle_since

    def initialize(node, cert_store)
      @node = node
      @pid = Process.pid
      @forks = Forks.count
      # The nil stands for no proxy.
      @http = Session.new(node.hostname, node.port, nil)
      @http.resolver = node.resolver
      @http.use_ssl = node.scheme == 'https'
      @http.cert_store = cert_store
      @http.max_retries = 0
      @http.keep_alive_timeout = IDLE_MAX * 2
    end

    # Connects, unless that is done. Each step from now on may take +limit+ seconds, or any time with nil.
    def open(limit)
      @http.open_timeout = @http.read_timeout = @http.write_timeout = limit
      @http.start unless @http.started?
    end

    def descriptor = @http.descriptor

    # Posts +body+; without one it is a GET. Yields as soon as the head of the response has come.
    def exchange(path, body, headers)
      request = (body ? Net::HTTP::Post : Net::HTTP::Get).new(@node.prefix + path, headers)
      @http.allow(HEAD_BYTES_MAX)
      response = @http.request(request, body) do
        @http.allow(BODY_BYTES_MAX)
        yield
      end
      check_length(response)
      @kept_open = response.http_version == '1.1' ? !response.connection_close? : response.connection_keep_alive?
      @idle_since = Lockstead.now
      Response.new(response)
    end

    # Sends a GET, yields the head of the response, and returns what the block returns. The block may read the body.
    # Afterwards the connection can only be closed.
    def stream(path, headers)
      @http.allow(HEAD_BYTES_MAX)
      @http.request(Net::HTTP::Get.new(@node.prefix + path, headers)) { |head| return yield head }
    end

    # Within +stream+: yields a body of any length as it comes. Each read may take +limit+ seconds.
    def each_piece(head, limit)
      @http.read_timeout = limit
      take = proc do |bytes|
        @http.allow(HEAD_BYTES_MAX)
        yield bytes
      end
      head.chunked? ? @http.each_chunk(&take) : head.read_body(&take)
    end

    def reusable?
      @kept_open && @pid == Process.pid && @forks == Forks.count && Lockstead.now - @idle_since < IDLE_MAX
    end

    # A forked child leaves the connection alone: closing it would end its parent's TLS session.
    def close
      @http.finish if @pid == Process.pid && @http.started?
    rescue IOError, SystemCallError
      nil
    end

    private

    # Net::HTTP accepts a body that is shorter than its Content-Length.
    def check_length(response)
      length = response.content_length unless response.chunked?
      raise Failure.new('the response was cut off', :disconnected) if length && response.body.to_s.bytesize < length
    end
  end
  private_constant :Connection
end
