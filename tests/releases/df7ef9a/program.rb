# frozen_string_literal: true

# A program written against the Ruby client of df7ef9a. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

require 'lockstead'
require 'tempfile'

def check(condition)
  raise 'unexpected result' unless condition
end

def fails(kind)
  yield
  raise "expected #{kind}"
rescue kind => e
  e
end

prefix = 'df7ef9a/ruby/'
logger = Struct.new(:debugs, :warnings) do
  def debug(message) = debugs << message
  def warn(message) = warnings << message
end.new([], Queue.new)
client = Lockstead::Client.new(ENV.fetch('LOCKSTEAD_ENDPOINTS').split(','), timeout: 30r, key_file: nil, logger:)
Tempfile.create do |file|
  File.write(file, "lsk_not_a_real_key\n")
  check Lockstead::Client.new('https://127.0.0.1:1', key_file: file).is_a?(Lockstead::Client)
  fails(ArgumentError) { Lockstead::Client.new('http://127.0.0.1:1', key_file: file) }
end

# Shared locks, semaphores, and several locks at once.
name = "#{prefix}shared"
client.lock(name.to_sym, shared: true) do
  token = client.acquire(name, shared: true)
  held = fails(Lockstead::Held) { client.lock(name) }
  check held.name == name && held.holder_count == 2 && held.permits_taken == 2 && held.period.nil?
  client.release(name, token)
end
name = "#{prefix}semaphore"
client.lock(name, limit: 3, permits: 2) do
  token = client.acquire_as(name, 'web-3', limit: 3, permits: 1)
  check fails(Lockstead::Held) { client.acquire(name, limit: 3) }.permits_taken == 3
  client.release(name, token)
end
one, two = %w[one two].map { |word| prefix + word }
client.lock(one, also: [two]) do |lock|
  check lock.names == [one, two] && lock.period.nil?
  check fails(Lockstead::Held) { client.acquire(two) }.name == two
end
client.release(one, client.acquire(one, also: two))
fails(ArgumentError) { client.lock(one, ttl: '20h') }

# Scheduled jobs.
name = "#{prefix}job"
at = Time.now - 3600
yearly = { schedule: '0 0 1 1 *', zone: 'UTC', at: }
period = Time.utc(at.getutc.year)
check client.job(name).nil?
run = client.lock(name, **yearly)
check run.period == period && fails(Lockstead::Held) { client.lock(name, **yearly) }.holder_period == period
run.failed
run = client.lock(name, **yearly)
run.done
done = fails(Lockstead::AlreadyDone) { client.lock(name, **yearly) { raise 'it ran twice' } }
check done.is_a?(Lockstead::Held) && done.period == period && done.next_period == Time.utc(period.year + 1)
check done.last_success[:fence] == run.fence && client.job(name)[:last_success][:fence] == run.fence
check client.lock("#{name}-block", **yearly) { :ran } == :ran

# Watches, and the reason of a loss.
name = "#{prefix}watched"
state = client.watch(name).first
check state.is_a?(Lockstead::Event) && state.to_a == ['state', state.id, [], nil]
check state == Lockstead::Event.new(type: 'state', id: state.id, holds: [])
lock = nil
client.watch_prefix(name, renewals: true) do |event|
  case event
  in { type: 'state' } then lock ||= client.lock(name, ttl: 10)
  in { type: 'held', hold: } then check hold[:name] == name && hold[:fence] == lock.fence
  in ['renewed', String, nil, Hash] then break
  end
end
check lock.lost_reason.nil?
client.break_lock(name, lock.fence, 'test', holder_is_dead: true)
ended = client.watch(name, after: state.id).find { |event| %w[ended state].include?(event.type) }
check ended.holds == [] || ended.hold[:why] == 'broken'
check lock.wait_until_lost(60) && lock.lost_reason == 'not_holder'
loop { break if logger.warnings.pop.include?('was lost') }
