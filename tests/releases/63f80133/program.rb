# frozen_string_literal: true

# A program that follows the manual of 0.8.0. It needs a new cluster at LOCKSTEAD_ENDPOINTS, and lockstead on the PATH.

require 'lockstead'

def check(condition)
  raise 'unexpected result' unless condition
end

def check_raises(error)
  yield
  raise "expected #{error}"
rescue error
  nil
end

client = Lockstead::Client.new

# A held lock is refused.
kept = client.lock('kept', ttl: 5)
check_raises(Lockstead::Held) { client.lock('kept') }

# A broken lock is lost. A waiter gets it when its TTL is over.
broken = client.lock('broken', ttl: 5)
system('lockstead', 'break', 'broken', '--fence', broken.fence.to_s, '--reason', 'test', exception: true)
client.lock('broken', wait: 60) { |waiter| check waiter.fence > broken.fence }
check !broken.held?
check_raises(Lockstead::NotHolder) { broken.release }

# The first lock is older than its TTL by now, so only renewals have kept it.
check kept.held?
kept.release

# A released lock is free at once.
client.lock('kept') { |again| check again.fence > kept.fence }

# An owner enters its lock again, and holds it until its last guard ends.
client.lock('owned', owner: 'web-3') do |outer|
  client.lock('owned', owner: 'web-3') { |inner| check inner.fence == outer.fence }
  check_raises(Lockstead::Held) { client.lock('owned') }
end
client.lock('owned').release

# Without a guard, one release ends all uses of an owner's hold.
client.acquire_as('leader', 'web-3')
client.release('leader', client.acquire_as('leader', 'web-3'))
client.lock('leader').release

# A job runs once in its period.
runs = 0
client.lock('job', schedule: '@yearly') { runs += 1 }
check_raises(Lockstead::AlreadyDone) { client.lock('job', schedule: '@yearly') { runs += 1 } }
check runs == 1
