# frozen_string_literal: true

module Lockstead
  # The IANA name of the time zone that cron uses on this host. Ruby itself only knows abbreviations such as CET.
  module HostZone # :nodoc:
    LOCALTIME = '/etc/localtime'
    # Matches Europe/Berlin, UTC and EST5EDT, but neither a path nor a POSIX rule such as CET-1CEST.
    NAME = %r{\A(?:posix/|right/)?([A-Za-z_-]+(?:/[\w+-]+)*|[ECMP]ST\d[ECMP]DT)\z}

    class << self
      def find
        given = ENV.fetch('TZ', '').b.delete_prefix(':')
        name = ['', LOCALTIME].include?(given) ? of_system : name_in(given.sub(%r{.*zoneinfo/}, ''))
        name || raise(ArgumentError, "can't tell this host's time zone: give a zone, such as zone: 'Europe/Berlin'")
      end

      private

      def of_system
        is_link = File.symlink?(LOCALTIME)
        return 'UTC' unless is_link || File.exist?(LOCALTIME)

        linked = name_in(File.readlink(LOCALTIME).b[%r{zoneinfo/(.+)}, 1]) if is_link
        linked || name_in(File.binread('/etc/timezone').strip)
      rescue SystemCallError
        nil
      end

      def name_in(text) = text&.slice(NAME, 1)&.force_encoding(Encoding::UTF_8)
    end
  end
  private_constant :HostZone
end
