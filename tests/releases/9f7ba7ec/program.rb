# frozen_string_literal: true

# A program written against the Ruby client of 9f7ba7ec. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

require 'json'
require 'lockstead'
require 'net/http'

def check(condition)
  raise 'unexpected result' unless condition
end

def fails(kind)
  yield
  raise "expected #{kind}"
rescue kind => e
  e
end

def operate(verb, **body)
  address = URI("#{ENV.fetch('LOCKSTEAD_ENDPOINTS').split(',').first}/v1/admin/locks/#{verb}")
  Net::HTTP.post(address, JSON.generate(body), 'content-type' => 'application/json').value
end

prefix = '9f7ba7ec/ruby/'
client = Lockstead::Client.new(timeout: 30)

# A paused lock counts as held, and a pool passes it over.
name = "#{prefix}paused"
client.lock(name) { operate('pause', name:, reason: 'the sale is on') }
refused = fails(Lockstead::Held) { client.lock(name, wait: 0.1, labels: { standby: true }) }
check refused.message.include?('the sale is on') && refused.holders.empty?
check client.lock(any_of: [name, "#{name}/2"], &:name) == "#{name}/2"
operate('resume', name:)
check client.lock(name, &:held?)

# The error for a lost lock says how it has ended.
name = "#{prefix}broken"
token = client.acquire(name, ttl: 60)
client.get(name) => { holders: [{ fence: }] }
operate('break', name:, fence:, reason: 'it hangs', holder_is_dead: true)
check fails(Lockstead::NotHolder) { client.renew(name, token) }.message.include?('it hangs')

# A job ends with the last thread of a list that it returns.
name = "#{prefix}job"
Thread.report_on_exception = false
fails(KeyError) do
  client.lock(name, schedule: '0 3 * * *', zone: 'UTC') { [Thread.new { 1 }, Thread.new { raise KeyError }] }
end
client.job(name) => { last_start: { result: 'failed' }, last_success: nil }
