# frozen_string_literal: true

module Lockstead
  # The API key to send, and the certificates to trust.
  #
  # The options come first, then LOCKSTEAD_KEY, then LOCKSTEAD_KEY_FILE. If the cluster refuses the key of a file, the
  # file is read again.
  class Credentials # :nodoc:
    # The default of the option +key+. It differs from nil, which means no key at all.
    FROM_ENVIRONMENT = Object.new.freeze
    # The path may be wrong and lead to a disk, so only this much is read.
    # A JWT has up to 8,192 bytes. The rest is for a BOM, quotes and a line end.
    KEY_BYTES_MAX = 8192 + 64

    attr_reader :cert_store

    def initialize(scheme, log, key:, key_file:, ca:)
      raise ArgumentError, 'https endpoints need a Ruby with OpenSSL' if scheme == 'https' && !defined?(OpenSSL::SSL)

      @file = Input.path(:key_file, key_file)
      from_environment = key.equal?(FROM_ENVIRONMENT)
      given = checked(from_environment ? ENV.fetch('LOCKSTEAD_KEY', nil) : key) unless @file
      if scheme == 'http' && (given || @file)
        raise ArgumentError, 'a key is only sent over https: use https endpoints, or no key (see LOCKSTEAD_KEY)'
      end

      @file ||= file_from_environment(scheme, log) if from_environment && !given
      @current = hide(given || read)
      @cert_store = load_certificates(Input.path(:ca, ca)) if scheme == 'https'
    end

    def key = @current.call

    # Changes to a key other than those that the cluster has refused. Returns whether there is one.
    def replace_key(refused)
      other = ([read_if_possible, key].compact - refused).first
      @current = hide(other) if other
      !other.nil?
    end

    private

    # A lambda, so that no dump of a client shows the key.
    def hide(key) = -> { key }

    def file_from_environment(scheme, log)
      file = Input.path('LOCKSTEAD_KEY_FILE', ENV.fetch('LOCKSTEAD_KEY_FILE', nil))
      return file unless file && scheme == 'http'

      log.warn('LOCKSTEAD_KEY_FILE is ignored: a key is only sent over https')
      log.flush
      nil
    end

    def checked(key)
      key = bare(key.to_s.scrub)
      raise ArgumentError, 'key must not have line breaks or control characters' if key.match?(/[[:cntrl:]]/)

      key unless key.empty?
    end

    def bare(key) = key.strip.sub(/\A(["'])(.*)\1\z/, '\2')

    # A pipe can be read only once.
    def read_if_possible
      read if @file && File.file?(@file)
    rescue ArgumentError
      nil
    end

    def read
      return unless @file
      raise ArgumentError, 'the key file must be the path of a file, not the key itself' if key_as_path?(@file)

      bytes = File.binread(@file, KEY_BYTES_MAX + 1).to_s
      if bytes.size > KEY_BYTES_MAX
        raise ArgumentError, "the key file #{@file} has more than #{KEY_BYTES_MAX} bytes: it must be one key in UTF-8"
      end

      key = bare(decode(bytes))
      raise ArgumentError, "the key file #{@file} is empty" if key.empty?
      raise ArgumentError, "the key file #{@file} must have only one key, in UTF-8" unless key.match?(/\A[!-~]+\z/)

      key
    rescue SystemCallError => e
      raise ArgumentError, "the key file #{@file} can't be read: #{e.class.new.message}"
    end

    def key_as_path?(file) = file.b.match?(%r{\A[^\w./]*lsk_|\beyJ}) && !File.exist?(file)

    # Editors on Windows write a BOM.
    def decode(bytes) = String.new(bytes, encoding: Encoding::UTF_8).scrub.delete_prefix("\uFEFF")

    def load_certificates(file)
      return unless file
      raise ArgumentError, 'the CA file must be the path of a file, not the key itself' if key_as_path?(file)
      raise ArgumentError, "the certificates to trust can't be read from #{file}" unless File.readable?(file)

      OpenSSL::X509::Store.new.add_file(file)
    rescue OpenSSL::X509::StoreError => e
      raise e.class, "the certificates to trust in #{file} must be PEM in UTF-8, with LF or CRLF: #{e.message}"
    end
  end
  private_constant :Credentials
end
