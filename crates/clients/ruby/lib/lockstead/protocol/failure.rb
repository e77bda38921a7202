# frozen_string_literal: true

module Lockstead
  # The reason why a try decided nothing. Its +kind+ is one of:
  #
  # +:declined+:: a node said that it did nothing
  # +:clock_ahead+:: a node did nothing, because the caller's time is ahead of its own
  # +:disconnected+:: the connection was refused or lost
  # +:stale+:: a reused connection was closed
  # +:local+:: this process lacks file descriptors, which says nothing about the node
  # +:stranger+:: something other than a node answered
  # +:misconfigured+:: the scheme is wrong, or the certificate is not trusted
  # +:old_key+:: the key of a watch was refused, and there is a newer one
  # +:failed+:: anything else
  class Failure < StandardError # :nodoc:
    # Tokens, request ids and keys, which a proxy may repeat in its error page.
    SECRET = /\h{32,}|(?:lsk_|eyJ)[[:graph:]]{8,}/

    # Makes text from the network fit for messages and logs: short, and without secrets or control characters.
    def self.printable(text, length_max = 200)
      text = text.to_s.byteslice(0, length_max * 8).force_encoding(Encoding::UTF_8).scrub('?')
      text = text.gsub(SECRET, '[secret]').gsub(/[\p{C}\p{Zl}\p{Zp}]/, '?')
      text.size > length_max ? "#{text[0, length_max]}..." : text
    end

    # One line for a hash of failures by node.
    def self.list(failures) = failures.map { |node, failure| "#{node.url}: #{failure.message}" }.join('; ')

    attr_reader :kind
    # The pause that an overloaded node asks for, in seconds; otherwise nil.
    attr_reader :retry_after

    def initialize(message, kind = :failed, retry_after: nil)
      super(Failure.printable(message, 300))
      @kind = kind
      @retry_after = retry_after
    end

    def nothing_done? = %i[declined clock_ahead].include?(kind)
  end
  private_constant :Failure
end
