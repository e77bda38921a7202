# frozen_string_literal: true

module Lockstead
  # The time zone that cron uses on this host. Ruby itself only knows abbreviations such as CET.
  module HostZone # :nodoc:
    LOCALTIME = '/etc/localtime'
    # Matches Europe/Berlin, UTC and EST5EDT, but neither a path nor a POSIX rule such as CET-1CEST.
    NAME = %r{\A(?:posix/|right/)?([A-Za-z_-]+(?:/[\w+-]+)*|[ECMP]ST\d[ECMP]DT)\z}
    FILE_BYTES_MAX = 256 * 1024
    # From version 2 on, a TZif file ends with a POSIX rule on a line of its own (RFC 8536).
    RULE = /\n([ -~]{1,128})\n\z/

    class << self
      # The IANA name as +zone+. If that is a guess, +zone_rule+ is the POSIX rule that the host's clock follows, by
      # which the cluster checks the name.
      def fields
        given = ENV.fetch('TZ', '').b.delete_prefix(':')
        is_guess = ['', LOCALTIME].include?(given)
        zone = is_guess ? of_system : name_in(given.sub(%r{.*zoneinfo/}, ''))
        raise ArgumentError, "can't tell this host's time zone: give a zone, such as zone: 'Europe/Berlin'" unless zone

        zone_rule = rule if is_guess
        zone_rule = nil if zone_rule == 'UTC0' && %w[UTC Etc/UTC].include?(zone)
        { zone:, zone_rule: }.compact
      end

      private

      def of_system
        is_link = File.symlink?(LOCALTIME)
        return (windows? ? nil : 'UTC') unless is_link || File.exist?(LOCALTIME)

        linked = name_in(File.readlink(LOCALTIME).b[%r{zoneinfo/(.+)}, 1]) if is_link
        linked || name_in(File.binread('/etc/timezone').strip)
      rescue SystemCallError
        nil
      end

      # Windows has a zone but no file, and Ruby can't give its IANA name.
      def windows? = !File::ALT_SEPARATOR.nil?

      def rule
        # Without a zone file the clock shows UTC, whatever the names say.
        return 'UTC0' unless File.file?(LOCALTIME) && File.size?(LOCALTIME)

        file = File.binread(LOCALTIME, FILE_BYTES_MAX)
        return unless file&.match?(/\ATZif[2-9]/) && file.bytesize < FILE_BYTES_MAX

        file[RULE, 1]&.force_encoding(Encoding::UTF_8)
      rescue SystemCallError
        nil
      end

      def name_in(text) = text&.slice(NAME, 1)&.force_encoding(Encoding::UTF_8)
    end
  end
  private_constant :HostZone
end
