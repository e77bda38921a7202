# frozen_string_literal: true

# Ruby's worker. ../worker.py has the commands.

require 'lockstead'
require 'redis'
require 'securerandom'

# Locks with the commands and the retry delay of the gem redlock, which Debian doesn't have.
class RedisLocks
  RELEASE = 'if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end'

  Guard = Struct.new(:redis, :script, :name, :token) do
    def release
      raise "#{name} was lost" unless redis.evalsha(script, [name], [token]) == 1
    end
  end

  def initialize(address)
    @redis = Redis.new(url: "redis://#{address}")
    @script = @redis.script(:load, RELEASE)
  end

  # As Lockstead's `lock`, but it waits without a limit.
  def lock(name, **)
    guard = Guard.new(@redis, @script, name, SecureRandom.uuid)
    sleep rand(0.2..0.25) until @redis.set(name, guard.token, nx: true, px: 30_000)
    return guard unless block_given?

    yield guard
    guard.release
  end
end

client = ARGV.first == 'lockstead' ? Lockstead::Client.new : RedisLocks.new(ENV.fetch('ADDRESS'))
kept = []
$stdout.sync = true
$stdin.each_line do |line|
  answer = 'done'
  case line.split
  in ['cycle', name, count]
    Integer(count).times { client.lock(name, wait: 60) { nil } }
  in ['lock', name, count]
    Integer(count).times { |index| kept << client.lock("#{name}-#{index}", wait: 60) }
  in ['unlock']
    kept.each(&:release).clear
  in ['count']
    answer = kept.count(&:held?)
  end
  puts answer
end
