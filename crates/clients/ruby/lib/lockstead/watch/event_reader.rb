# frozen_string_literal: true

module Lockstead
  # The parser of one stream of server-sent events. A block counts only when its empty line has come.
  class EventReader # :nodoc:
    # The limit for a line, and for all data lines of a block.
    BYTES_MAX = 128 * 1024 * 1024
    CHANGES = %w[held renewed done cooldown ended].freeze
    HOLDS = ->(list) { Request::HOLDERS.call(list) && list.all?(Request::NAMED) }

    # The id of the last whole block, even if that was no event.
    attr_reader :id

    def initialize(id)
      @id = @block_id = id
      @type = nil
      @line = ''.b
      @data = ''.b
    end

    # Yields for each block that these bytes complete: its Event, or nil if it has none. Raises Failure if the node ends
    # the stream, or an event is malformed.
    def feed(bytes, &)
      bytes.b.each_line do |part|
        @line << part
        raise Unavailable, 'an event of the watch is over 128 MiB' if @line.bytesize + @data.bytesize > BYTES_MAX
        next unless part.end_with?("\n")

        line = @line.chomp
        @line.clear
        line.empty? ? end_block(&) : take(line)
      end
    end

    private

    def take(line)
      field, _, value = line.partition(':')
      value = value.delete_prefix(' ')
      case field
      when 'event' then @type = text(value)
      when 'id' then @block_id = text(value)
      when 'data' then @data << value << "\n"
      end
    end

    def end_block
      event = decode
      @id = @block_id
      @type = nil
      @data = ''.b
      yield event
    end

    # Returns nil for a comment, and for a type of a later release.
    def decode
      return unless @type == 'state' || @type == 'end' || CHANGES.include?(@type)

      case [@type, JSON.parse(text(@data), symbolize_names: true)]
      in ['end', { error: { message: } }] then raise Failure, "it ended the watch: #{message}"
      in ['state', { holds: HOLDS => holds }] then Event.new(type: @type, id: @block_id, holds:)
      in [type, hold] if CHANGES.include?(type) && HOLDS.call([hold]) then Event.new(type:, id: @block_id, hold:)
      end
    rescue JSON::ParserError, NoMatchingPatternError
      raise Failure, "it sent a malformed #{@type} event"
    end

    def text(bytes) = bytes.force_encoding(Encoding::UTF_8).scrub
  end
  private_constant :EventReader
end
