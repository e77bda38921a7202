# frozen_string_literal: true

module Lockstead
  # Checks of the arguments. Each raises an ArgumentError that names the option, before anything is sent.
  module Input # :nodoc:
    # A longer label is cut.
    LABEL_BYTES_MAX = 256

    class << self
      # A duration that may be infinite.
      def seconds_or_infinity(option, value)
        seconds = to_seconds(value)
        return seconds if seconds && !seconds.nan?

        raise ArgumentError, "#{option} must be a number of seconds, not #{Failure.printable(value.inspect, 40)}"
      end

      def seconds(option, value)
        seconds = seconds_or_infinity(option, value)
        seconds.finite? ? seconds : raise(ArgumentError, "#{option} must be a finite number of seconds, not #{seconds}")
      end

      # A positive duration never becomes 0, which would mean the default.
      def milliseconds(option, value)
        seconds = seconds(option, value)
        milliseconds = (seconds.rationalize * 1000).round
        seconds.positive? ? [milliseconds, 1].max : milliseconds
      end

      def keep(value)
        keep = seconds(:keep, value)
        keep.negative? ? raise(ArgumentError, "keep must be 0 or more seconds, not #{keep}") : keep
      end

      # A string in UTF-8. Symbols, paths and the like count as their +to_s+. The value may be secret, and is not shown.
      def string(option, value)
        case value
        when nil, true, false, Numeric, Array, Hash
          raise ArgumentError, "#{option} must be a string, not #{value.class}"
        end
        text = utf8(value.to_s)
        text.valid_encoding? ? text : raise(EncodingError)
      rescue EncodingError
        raise ArgumentError, "#{option} must be valid UTF-8"
      end

      # The cluster checks the names and their number.
      def pool(value)
        raise ArgumentError, "any_of must be a list of names, not #{value.class}" unless value.is_a?(Enumerable)

        names = value.to_a.map { string('a name in any_of', _1) }
        names.empty? ? raise(ArgumentError, 'any_of is empty: it needs at least one name') : names
      end

      def integer(option, value)
        value.is_a?(Integer) ? value : raise(ArgumentError, "#{option} must be an integer, not #{value.class}")
      end

      def boolean(option, value)
        return value == true if [true, false, nil].include?(value)

        raise ArgumentError, "#{option} must be true or false, not #{value.class}"
      end

      # A Time, or what converts to one, such as a DateTime. ActiveSupport would also convert a string, by guessing.
      def time(option, value)
        return value.to_time if value.respond_to?(:to_time) && !value.is_a?(String)

        raise ArgumentError, "#{option} must be a Time, not #{value.class}"
      end

      # The path of a file; nil if the value is nil or empty.
      def path(option, value)
        return if value.to_s.empty?

        File.path(value.is_a?(Symbol) ? value.to_s : value)
      rescue TypeError
        raise ArgumentError, "#{option} must be the path of a file, not #{value.class}"
      end

      # The labels of a lock: which program has it, unless the caller's own say that.
      def labels(value)
        program = { 'host' => Socket.gethostname, 'pid' => Process.pid, 'program' => File.basename($PROGRAM_NAME) }
        program.merge(pairs(value)).to_h { |key, text| [string('a key of labels', key), label(text)] }
      end

      private

      # Any object with +to_f+ may be a duration, as ActiveSupport's are. But '20h'.to_f is 20.
      def to_seconds(value)
        case value
        when nil, String, Time, Complex then nil
        else value.to_f if value.respond_to?(:to_f)
        end
      end

      def pairs(labels)
        labels.to_h.transform_keys(&:to_s)
      rescue NoMethodError, TypeError, ArgumentError
        raise ArgumentError, "labels must be a hash, not #{labels.class}"
      end

      # The scrub removes the character that was cut in two.
      def label(value)
        utf8(value.to_s, invalid: :replace, undef: :replace).scrub.byteslice(0, LABEL_BYTES_MAX).scrub('')
      end

      # Under the C locale, as in cron, Ruby marks UTF-8 from the system as binary or ASCII.
      def utf8(text, **options)
        unmarked = [Encoding::BINARY, Encoding::US_ASCII].include?(text.encoding)
        unmarked ? text.dup.force_encoding(Encoding::UTF_8) : text.encode(Encoding::UTF_8, **options)
      end
    end
  end
  private_constant :Input
end
