# frozen_string_literal: true

# Everything that Ruby would otherwise load at its first use. Loading can take longer than a lease has left, it stalls
# every thread that needs the same file, and it fails in a trap handler.

require 'json'
require 'net/http'
require 'securerandom'
require 'socket'
require 'time'

# Net::HTTP names OpenSSL in a rescue clause, so the first failure would load it, even over http.
begin
  require 'openssl'
rescue LoadError
  # This Ruby has no OpenSSL. The autoload of Net::HTTP can't succeed, and would search for it again at each failure.
  Object.send(:remove_const, :OpenSSL) if Object.autoload?(:OpenSSL)
end
