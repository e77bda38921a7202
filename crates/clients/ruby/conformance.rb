# frozen_string_literal: true

# Does through the public API what each line of stdin asks for, as JSON, and answers with a line on stdout.

require_relative 'lib/lockstead'
require 'timeout'

# Two clients, and the locks that it was asked to keep.
class Conformance
  # Ends the work without success.
  class Failed < StandardError; end

  OPTIONS = %i[ttl wait owner delay labels keep shared limit permits also any_of schedule zone at].freeze

  def initialize
    @client = new_client
    @locks = {}
    @many = {}
  end

  def answer(request)
    return start(request.except(:background)) if request[:background]

    options = request.slice(*OPTIONS)
    options[:at] &&= Time.iso8601(options[:at])
    perform(request, request[:name], options)
  rescue Failed
    { failed: true }
  rescue Lockstead::Held => e
    held(e)
  rescue Lockstead::Error => e
    { error: e.class.name.split('::').last.gsub(/(?<=.)(?=[A-Z])/, '_').downcase, message: e.message }
  end

  private

  def new_client = Lockstead::Client.new(**{ timeout: ENV.fetch('LOCKSTEAD_TIMEOUT', nil)&.to_f }.compact)

  def second = @second ||= new_client

  def start(request)
    @background = Thread.new { answer(request) }
    {}
  end

  def perform(request, name, options)
    guard = request.fetch(:guard, name)
    case request[:op]
    when 'acquire' then { token: @client.acquire(name, **options) }
    when 'acquire_as' then { token: @client.acquire_as(name, options.delete(:owner), **options) }
    when 'renew' then @client.renew(name, request[:token], **options) || {}
    when 'release' then @client.release(name, request[:token]) || {}
    when 'lock' then keep(guard, take(name, options, request[:second] ? second : @client))
    when 'held' then @locks.fetch(guard).then { { held: _1.held?, valid_for: _1.valid_for, reason: _1.lost_reason } }
    when 'lost' then @locks.fetch(guard).then { { lost: _1.wait_until_lost(request[:within]), reason: _1.lost_reason } }
    when 'lock_many' then lock_many(request[:prefix], request[:count], options)
    when 'held_many' then { held: @many.fetch(request[:prefix]).count(&:held?) }
    when 'unlock_many' then @many.delete(request[:prefix]).each(&:release).then { {} }
    when 'burst' then burst(request[:prefix], request[:count], request[:locks] || request[:count], options)
    when 'unlock' then unlock(@locks.delete(guard), request) || {}
    when 'join' then @background.value
    when 'nest' then take(name, request[:outer]) { take(name, request[:inner]) { {} } }
    when 'with' then take(name, options) { |lock| work(lock, request) }
    when 'cancel' then cancel(name, options, request[:after])
    when 'get' then who(@client.get(name))
    when 'job' then job(@client.job(name))
    when 'list' then @client.list(request[:prefix]).to_a.then { |locks| { names: locks.map { _1[:name] }, locks: } }
    when 'break' then break_lock(name, request)
    when 'watch' then watch(request)
    when 'next' then @watch.resume(true).then { |event| { **event.to_h, message: event.message }.compact }
    when 'unwatch' then unwatch
    else raise ArgumentError, "unknown op in #{request}"
    end
  end

  # With a pool, +name+ is only the key of the guard.
  def take(name, options, client = @client, &)
    options.key?(:any_of) ? client.lock(**options, &) : client.lock(name, **options, &)
  end

  # The fiber waits in the block of the watch, until it is told to go on or to leave the block.
  def watch(request)
    options = request.slice(:renewals, :outages, :after)
    name, prefix = request.values_at(:name, :prefix)
    events = prefix ? @client.watch_prefix(prefix, **options) : @client.watch(name, **options)
    @watch = Fiber.new { |wanted| events.each { |event| break unless Fiber.yield(event) } if wanted }
    {}
  rescue ArgumentError => e
    { error: 'refused', message: e.message }
  end

  def unwatch
    @watch.resume(false) if @watch&.alive?
    {}
  end

  def held(error)
    answer = { error: 'held', message: error.message, name: error.name, fences: fences(error.holders),
               period: error.period&.iso8601(3), holder_period: error.holder_period&.iso8601(3), paused: error.paused }
    return answer unless error.is_a?(Lockstead::AlreadyDone)

    answer.update(already_done: true, success_fence: error.last_success&.fetch(:fence))
  end

  def job(record)
    return { found: false } unless record

    { found: true, **record, success_fence: record.dig(:last_success, :fence),
      failure_fence: record.dig(:last_failure, :fence) }
  end

  def keep(guard, lock)
    @locks[guard] = lock
    { token: lock.token, valid_for: lock.valid_for, **grant(lock) }
  end

  def unlock(lock, request)
    request[:keep] ? lock.keep(request[:keep]) : lock.public_send(request[:result] || :release)
  end

  def grant(lock) = { fence: lock.fence, names: lock.names, period: lock.period&.iso8601(3) }

  def lock_many(prefix, count, options)
    @many[prefix] = Array.new(count) { |number| @client.lock("#{prefix}#{number}", **options) }
    {}
  end

  # Starts all its callers at once. Each takes one of so many locks, and releases it.
  def burst(prefix, count, locks, options)
    callers = Array.new(count) { |number| Thread.new { cycle("#{prefix}#{number % locks}", options) } }
    { done: 0, unsent: 0, **callers.filter_map(&:value).tally }
  end

  def cycle(name, options)
    lock = @client.lock(name, **options)
    lock.release
    :done
  rescue Lockstead::Error => e
    :unsent if lock.nil? && e.is_a?(Lockstead::Unavailable) && e.message.include?('nothing was sent')
  end

  def work(lock, request)
    log = ENV.fetch('LOCKSTEAD_WORK_LOG', '')
    File.write(log, "#{request[:name]}\n", mode: 'a') unless log.empty?
    lock.wait_until_lost(request[:work])
    raise Failed if request[:fails]

    grant(lock)
  end

  def cancel(name, options, seconds)
    keep(name, Timeout.timeout(seconds) { take(name, options) })
  rescue Timeout::Error
    { cancelled: true }
  end

  def who(lock)
    { **lock.to_h, fences: fences(lock.to_h.fetch(:holders, [])), waiters: lock.to_h.fetch(:waiters, []).size }
  end

  def fences(holders) = holders.map { |holder| holder[:fence] }

  def break_lock(name, request)
    broken = @client.break_lock(name, *request.values_at(:fence, :reason), **request.slice(:holder_is_dead))
    { free_in: broken[:free_in_ms] / 1000.0 }
  end
end

conformance = Conformance.new
$stdin.set_encoding(Encoding::UTF_8)
$stdout.sync = true
parent = Process.pid
# The child answers the present request and ends. Then the parent goes on.
trap('USR1') { fork&.then { Process.wait(_1) } }
$stdin.each_line do |line|
  puts JSON.generate(conformance.answer(JSON.parse(line, symbolize_names: true)))
  exit!(0) if Process.pid != parent
end
