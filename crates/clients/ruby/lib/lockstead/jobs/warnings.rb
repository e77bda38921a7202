# frozen_string_literal: true

module Lockstead
  # Warnings about a job that would come again with every run. A process logs each one once. Only for background
  # threads.
  module JobWarnings # :nodoc:
    # As many as a cluster has jobs by default. Beyond that the oldest is forgotten, and may be logged again.
    REMEMBERED_MAX = 10_000

    @mutex = Mutex.new
    # The keys are hashes of name and text, the oldest first.
    @logged = {}

    class << self
      def pass_on(log, name, warnings)
        warnings.each do |warning|
          log.alert(escape("\"#{name}\": #{warning.scrub}")) if first_time?([name, warning].hash)
        end
      end

      private

      def first_time?(key)
        @mutex.synchronize do
          next false if @logged.key?(key)

          @logged.shift if @logged.size >= REMEMBERED_MAX
          @logged[key] = true
        end
      end

      def escape(text) = text.gsub(/[\p{C}\p{Zl}\p{Zp}]/) { |character| character.dump[1..-2] }
    end
  end
  private_constant :JobWarnings
end
