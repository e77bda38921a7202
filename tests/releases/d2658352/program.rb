# frozen_string_literal: true

# A program written against the Ruby client of d2658352. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

require 'json'
require 'lockstead'
require 'net/http'

def check(condition)
  raise 'unexpected result' unless condition
end

def pause(name)
  address = URI("#{ENV.fetch('LOCKSTEAD_ENDPOINTS').split(',').first}/v1/admin/locks/pause")
  Net::HTTP.post(address, JSON.generate(name:, reason: 'the sale is on'), 'content-type' => 'application/json').value
end

def why_paused(client, name)
  client.lock(name) { raise 'expected a refusal' }
rescue Lockstead::Held => e
  e.paused
end

name = 'd2658352/ruby/paused'
client = Lockstead::Client.new(timeout: 30)

# A refusal tells a paused lock from one that is only held.
token = client.acquire(name, ttl: 60)
check why_paused(client, name).nil?
pause(name)
check why_paused(client, name) == 'the sale is on'
client.release(name, token)
check why_paused(client, name) == 'the sale is on'

# A user's test may raise the error itself.
check Lockstead::Held.new('refused', name:, paused: 'a test').paused == 'a test'
