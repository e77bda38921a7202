# frozen_string_literal: true

module Lockstead
  # A search for an IP address of a name that takes connections. Before Ruby 3.4, Net::HTTP waits at a silent address
  # for longer than a call has. It can't be given a socket, only an address, so the sockets here are closed again.
  class AddressRace # :nodoc:
    # How long an address may stay silent before the next one is tried beside it, in seconds, as in RFC 8305.
    HEAD_START = 0.25

    # The first address that answers, or the only one that has not failed. +limit+ is in seconds, or nil.
    def self.winner(addresses, limit)
      race = new(addresses)
      race.run(limit && (Lockstead.now + limit)).ip_address
    ensure
      race&.close
    end

    def initialize(addresses)
      @untried = addresses
      @connecting = {}
    end

    def run(deadline)
      while @untried.size + @connecting.size > 1
        next if @untried.any? && !start(@untried.shift)

        socket = await(deadline) or next
        return @connecting[socket] if socket.getsockopt(:SOCKET, :ERROR).int.zero?

        socket.close
        @connecting.delete(socket)
      end
      @untried.first || @connecting.values.first
    end

    def close = @connecting.each_key(&:close)

    private

    # Returns false if the address fails at once, as one of IPv6 does on a host without it.
    def start(address)
      socket = Socket.new(address.afamily, :STREAM)
      @connecting[socket] = address
      socket.connect_nonblock(address, exception: false)
    rescue SystemCallError
      socket&.close
      @connecting.delete(socket)
      false
    end

    # A socket that has connected or failed, or nil after a head start. Windows reports a failure as an exception.
    def await(deadline)
      raise Net::OpenTimeout, 'no address of the name answers' if deadline && Lockstead.now >= deadline

      IO.select(nil, @connecting.keys, @connecting.keys, HEAD_START)&.flatten&.first
    end
  end
  private_constant :AddressRace
end
