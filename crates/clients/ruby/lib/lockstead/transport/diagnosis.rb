# frozen_string_literal: true

module Lockstead
  # The Failure that an error of a connection stands for, with advice if the address or the certificate is wrong.
  module Diagnosis # :nodoc:
    class << self
      def of(error, node)
        advice = advice(error.message, node)
        return Failure.new("#{advice} (#{error.message})", :misconfigured) if advice

        Failure.new(error.message, kind_for(error))
      end

      private

      # A TLS connection that is cut raises an error of OpenSSL.
      def kind_for(error)
        case error
        when Net::HTTPBadResponse then :stranger
        when SystemCallError, IOError, SocketError then :disconnected
        else defined?(OpenSSL::SSL) && error.is_a?(OpenSSL::SSL::SSLError) ? :disconnected : :failed
        end
      end

      # What to check if whoever answers is no node; nil if the connection was only lost.
      def advice(message, node)
        case message.scrub
        when /certificate verify failed/ then 'its certificate is not trusted: is LOCKSTEAD_CA right?'
        when /does not match the server certificate/ then 'its certificate is for another name'
        when /SSL_connect .*(wrong version|unknown protocol|record|packet length)/
          "it doesn't speak TLS: try http://"
        when /end of file|wrong status/ then "it doesn't speak HTTP: try https://" if tls?(node)
        end
      end

      # Whether TLS is spoken at an address of http. Nothing is sent, so it doesn't matter who is there.
      def tls?(node)
        return false if node.scheme == 'https' || node.round_trip || !defined?(OpenSSL::SSL)

        options = { use_ssl: true, verify_mode: OpenSSL::SSL::VERIFY_NONE, open_timeout: Request::GRACE }
        Net::HTTP.start(node.hostname, node.port, nil, **options) { true }
      rescue Background::Closed
        raise
      rescue StandardError
        false
      end
    end
  end
  private_constant :Diagnosis
end
