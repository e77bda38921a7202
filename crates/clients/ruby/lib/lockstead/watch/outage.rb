# frozen_string_literal: true

module Lockstead
  # The state that tells a watch's move to another node from an outage, in which no endpoint delivers anything.
  class Outage # :nodoc:
    TYPES = %w[disconnected reconnected].freeze

    def initialize(endpoints, after)
      @endpoints = endpoints
      @id = after || ''
      @in_vain = {}
      @delivered = @disconnected = false
    end

    # Notes a whole block of a stream. Yields 'reconnected' if that ends an outage, and then its +event+, if any.
    def delivered(event)
      yield Event.new(type: 'reconnected', id: @id) if @disconnected
      @disconnected = false
      @delivered = true
      @in_vain.clear
      return unless event

      @id = event.id
      yield event
    end

    # Notes the end of a try. Yields 'disconnected' if every endpoint has now been tried in vain.
    def ended(node, failure)
      @in_vain[node] = failure unless @delivered
      @delivered = false
      return if @disconnected || @in_vain.size < @endpoints.size

      @disconnected = true
      yield Event.new(type: 'disconnected', id: @id).tap { |event| event.message = Failure.list(@in_vain) }
    end
  end
  private_constant :Outage
end
