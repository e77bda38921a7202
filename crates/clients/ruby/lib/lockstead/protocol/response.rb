# frozen_string_literal: true

module Lockstead
  # A whole HTTP response, from a node or from anything else.
  class Response # :nodoc:
    # With these codes nothing was changed.
    NOTHING_DONE = %w[no_leader catching_up overloaded request_timeout].freeze
    # No proxy makes up these codes, so they count without the header of the cluster.
    OWN_CODES = %w[held done already_done not_holder not_held other_use unknown_job].freeze

    attr_reader :cluster_id, :leader

    def initialize(http)
      @status = http.code.to_i
      @text = http.body.to_s
      @cluster_id = header(http, 'lockstead-cluster')
      @leader = header(http, 'lockstead-leader')
    end

    # The JSON of the response, if it is a node's decision. A success must have this +shape+. Raises Failure otherwise.
    def decision(shape) = judge(@status, parse, shape)

    # As +decision+, for one of the answers in the response to a batch.
    def decision_of_part(part, shape)
      raise Failure, 'an answer is malformed' unless part in { status: Integer, body: Hash }

      judge(part[:status], part[:body], shape)
    end

    def client_error? = (400..499).cover?(@status)

    # Whether a node itself says that it can't serve anything at the moment.
    def node_unavailable? = @status == 503 && !cluster_id.nil?

    private

    def judge(status, body, shape)
      return body if status == 200 && cluster_id && shape.call(body) && !body.key?(:error)

      error = body[:error] if body in { error: { code: String } }
      return body if error && refusal?(status, error)
      raise failure_of_node(error) if error && cluster_id

      raise foreign(status, error)
    end

    def header(http, name)
      value = http[name]
      value unless value == ''
    end

    def parse
      JSON.parse(@text.dup.force_encoding(Encoding::UTF_8).scrub, symbolize_names: true)
    rescue JSON::ParserError, EncodingError
      nil
    end

    def refusal?(status, error)
      return false unless (400..499).cover?(status) && status != 408
      return false if error[:code] == 'clock_ahead' # This node's clock may be the wrong one.
      return false if %w[held done].include?(error[:code]) && !Request::HELD.call(error)

      cluster_id || (OWN_CODES.include?(error[:code]) && error[:message].is_a?(String))
    end

    def failure_of_node(error)
      retry_after = error[:retry_after_ms] / 1000.0 if error in { code: 'overloaded', retry_after_ms: Integer }
      Failure.new(error[:message] || error[:code], kind_for(error[:code]), retry_after:)
    end

    def kind_for(code)
      return :clock_ahead if code == 'clock_ahead'

      NOTHING_DONE.include?(code) ? :declined : :failed
    end

    # A proxy may be busy, or lack its nodes for a while. That does not show that the address is wrong.
    def foreign(status, error)
      passing = status >= 500 || [408, 429].include?(status)
      words = Failure.printable(error&.fetch(:message, nil) || @text.b[0, 1000].split.join(' '), 100)
      Failure.new("HTTP #{status}, but not the answer of a Lockstead node#{" (#{words})" unless words.empty?}",
                  passing ? :failed : :stranger)
    end
  end
  private_constant :Response
end
