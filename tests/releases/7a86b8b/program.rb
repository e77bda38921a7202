# frozen_string_literal: true

# A program written against the Ruby client of 7a86b8b. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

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

prefix = '7a86b8b/ruby/'
logger = Struct.new(:debugs, :warnings) do
  def debug(message) = debugs << message
  def warn(message) = warnings << message
end.new([], [])
endpoints = ENV.fetch('LOCKSTEAD_ENDPOINTS').split(',')
client = Lockstead::Client.new(endpoints, timeout: 30, logger:)

# Pools.
pool = %w[b a].map { |word| prefix + word }
client.lock(any_of: pool, ttl: 60, labels: { try: 1 }) do |first|
  second = client.lock(any_of: pool.each, wait: 1, delay: 1)
  check pool == [first.name, second.name]
  check fails(Lockstead::Held) { client.lock(any_of: pool) }.name == pool.first
  second.release
end
check client.lock(any_of: pool, limit: 2) { client.lock(any_of: pool, limit: 2, &:name) } == pool.first

# A lock with an owner is re-entrant.
name = "#{prefix}owned"
outer = client.lock(name, owner: 'web-3')
check client.lock(name, owner: 'web-3', &:fence) == outer.fence
check outer.held? && client.get(name)
client.release(name, outer.token)
check !outer.held?

# Declared and paused jobs, and the node's warnings.
name = "#{prefix}job"
check client.declare_job(name, '0 3 * * *', zone: 'UTC', overdue_after: 90).getutc.hour == 3
client.job(name) => { last_start: { result: 'declared' }, overdue_after_ms: 90_000, paused: nil }
body = JSON.generate(name:, reason: 'moving')
Net::HTTP.post(URI("#{endpoints.first}/v1/admin/jobs/pause"), body, 'content-type' => 'application/json').value
refused = fails(Lockstead::AlreadyDone) { client.lock(name, schedule: '0 3 * * *', zone: 'UTC') }
check refused.paused == 'moving' && refused.last_success.nil?
check Lockstead::AlreadyDone.new('paused', paused: 'moving').paused == 'moving'
client.declare_job("#{name}/misleading", '*/90 * * * *', zone: 'UTC')
check(logger.warnings.any? { |message| message.include?("#{name}/misleading") })

# Watches that report outages.
[client.watch(name, outages: true), client.watch_prefix(name, outages: true)].map(&:first).each do |event|
  check event.type == 'state' && event.message.nil?
end
