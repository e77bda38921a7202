# frozen_string_literal: true

# A program written against the Ruby client of 4c4eb8b. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

require 'lockstead'

def check(condition)
  raise 'unexpected result' unless condition
end

def fails(kind)
  yield
  raise "expected #{kind}"
rescue kind => e
  e
end

name = '4c4eb8b/ruby/lock'
client = Lockstead::Client.new(timeout: 30, key: nil, ca: nil)
fence = client.lock(name, ttl: 60, wait: 1, owner: 'web-3', delay: 1, labels: { why: 'test' }) do |lock|
  check lock.name == name && lock.held? && lock.valid_for.positive? && !lock.wait_until_lost(0)
  check client.acquire_as(name, 'web-3', ttl: 60) == lock.token
  held = fails(Lockstead::Held) { client.acquire(name) }
  check held.holders[0][:fence] == lock.fence && held.expires_in.positive?
  check client.get(name)[:holders][0][:metadata][:why] == 'test'
  check client.list('4c4eb8b/ruby/').map { |found| found[:name] } == [name]
  lock.fence
end
check client.get(name).nil?

token = client.acquire(name, ttl: 60, wait: 1)
client.renew(name, token, ttl: 90)
client.release(name, token)
fails(Lockstead::NotHolder) { client.renew(name, token) }
check fails(Lockstead::Refused) { client.acquire(name, ttl: 0.001) }.code == 'invalid_ttl'
check Lockstead::Unavailable < Lockstead::Error && Lockstead::VERSION.is_a?(String)

lock = client.lock(name)
check lock.is_a?(Lockstead::Lock) && lock.fence > fence
check client.break_lock(name, lock.fence, 'test', holder_is_dead: true)[:free_in_ms].zero?
fails(Lockstead::NotHolder) { lock.release }
client.lock(name).keep(600)
check fails(Lockstead::Held) { client.lock(name, wait: 60, keep: 600) { nil } }.holders[0][:done]
