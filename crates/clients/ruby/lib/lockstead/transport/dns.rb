# frozen_string_literal: true

module Lockstead
  # The IP addresses of a host name. The last ones are kept, so that a DNS outage costs no lock. Each new connection
  # still asks for the name, so a node that has moved is found at once. Only for background threads.
  class HostName # :nodoc:
    # How long a look-up may take before the last addresses are used, in seconds.
    HEAD_START = 0.25
    IP_ADDRESS = /\A[\d.]+\z|:/

    def initialize(name, port)
      @name = name
      @port = port
      @mutex = Mutex.new
      @last = @error = @thread = @began = nil
    end

    def ip_address? = IP_ADDRESS.match?(@name)

    # Starts a look-up, unless one runs, and returns its thread if it has one. There is one at a time, because before
    # Ruby 3.3 nothing can interrupt it, not even the end of the program.
    def refresh
      return if ip_address?

      @mutex.synchronize do
        next @thread if @thread&.alive?

        @began = Lockstead.now
        @thread = Background.thread { Background.interruptible { look_up } }
      end
    end

    # A new array of Addrinfo.
    def addresses
      thread = Thread.handle_interrupt(Background::DEFER) { refresh }
      if @last
        thread&.join([@began + HEAD_START - Lockstead.now, 0].max)
      else
        thread ? thread.join : look_up
      end
      @last&.dup or raise SocketError, @error || 'the name has no address'
    end

    private

    def look_up
      @last = Addrinfo.getaddrinfo(@name, @port, nil, :STREAM)
    rescue StandardError => e
      @error = e.message
    end
  end
  private_constant :HostName
end
