# frozen_string_literal: true

module Lockstead
  # The parser of the nodes' addresses.
  module Endpoints # :nodoc:
    DEFAULT = 'http://127.0.0.1:7401'
    # A node needs no query or fragment, so one directly after the port is dropped. After a path it is refused, because
    # a proxy may need it.
    ADDRESS = %r{
      \A(?:(?<scheme>https?)://)?(?![^/]*://)
      (?<host>\[[\h:.]+\]|[a-z0-9._~-]+)(?::(?<port>\d*))?
      (?:(?<prefix>/[!-~&&[^?\#]]*)|[?\#][^/]*/?)?\z
    }xi
    JWT = /\beyJ[\w.-]{32}/

    class << self
      # The nodes in a string, a URI or a list of them. With nil, those of the environment.
      def parse(endpoints)
        items = split(endpoints || ENV.fetch('LOCKSTEAD_ENDPOINTS', DEFAULT))
        raise ArgumentError, 'endpoints or LOCKSTEAD_ENDPOINTS is empty' if items.empty?
        raise ArgumentError, 'endpoints must not have a JWT: give it as the key' if items.any?(JWT)
        # No item is shown: a password with a comma or a space is spread over several.
        raise ArgumentError, 'endpoints must not have a user or password: use a key' if items.any?(/@/)

        nodes = items.map { |item| node(item) || raise(ArgumentError, complaint(item)) }.uniq(&:url)
        raise ArgumentError, 'the endpoints must be all https or all http' if nodes.uniq(&:scheme).size > 1

        nodes
      end

      # The node at this address; nil if it is not an address.
      def node(address)
        parts = ADDRESS.match(address) if address.ascii_only?
        return unless parts

        scheme = parts[:scheme]&.downcase || 'http'
        port = parts[:port].to_s.empty? ? { 'http' => 80, 'https' => 443 }.fetch(scheme) : parts[:port].to_i
        Node.new(scheme, parts[:host].downcase, port, parts[:prefix].to_s.sub(%r{/+\z}, '')) if port <= 65_535
      end

      private

      def split(endpoints)
        case endpoints
        when String, Symbol, URI::Generic then endpoints.to_s.scrub.split(/[,\s]+/).reject(&:empty?)
        when Array, Enumerator, ->(other) { other.respond_to?(:subset?) } then endpoints.flat_map { split(_1 || '') }
        else raise ArgumentError, "endpoints must be a string or a list of strings, not #{endpoints.class}"
        end
      end

      # A query may hold a secret, and is not shown.
      def complaint(item)
        address = item[/[^?#]*/]
        return "#{address.inspect} in endpoints must not have a query or fragment" if address != item

        "#{item.inspect} in endpoints is not an address like http://10.0.0.1:7401 " \
          '(file:// is only for `lockstead exec` and Rust)'
      end
    end
  end
  private_constant :Endpoints
end
