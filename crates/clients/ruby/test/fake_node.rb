# frozen_string_literal: true

require 'json'
require 'securerandom'
require 'socket'

# A node that keeps locks for ever, remembers what it was asked, and lets a test change its responses.
class FakeNode
  # The locks that are held, by name; the requests other than /livez; how many connections were made.
  attr_reader :url, :locks, :requests, :connections

  def initialize
    @server = TCPServer.new('127.0.0.1', 0)
    @url = "http://127.0.0.1:#{@server.addr[1]}"
    @mutex = Mutex.new
    @locks = {}
    @requests = []
    @cancelled = []
    @connections = @fence = 0
    intercept { nil }
    @threads = []
    @threads << Thread.new { accept }
  end

  # The block gets the call, as in 'acquire', its fields, and a lambda that performs it and returns the response. It
  # returns the bytes to send, :silence, :close, or nil for the usual response.
  def intercept(&block) = @interceptor = block

  def calls = requests.map(&:first)

  # The usual response to a call.
  def perform(call, fields) = @mutex.synchronize { decide(call, fields) }

  def close
    @threads.each(&:kill)
    @server.close
  end

  def self.response(status, body, headers = "lockstead-cluster: c\r\n")
    body = JSON.generate(body) unless body.is_a?(String)
    "HTTP/1.1 #{status} X\r\n#{headers}content-length: #{body.bytesize}\r\n\r\n#{body}"
  end

  def self.error(status, code, **fields) = response(status, { error: { code:, message: code, **fields } })

  def self.held(**fields) = error(409, 'held', name: 'x', holders: [], holder_count: 0, permits_taken: 0, **fields)

  private

  def accept
    loop do
      @threads << Thread.new(@server.accept) { |socket| serve(socket) }
      @connections += 1
    end
  end

  def serve(socket)
    # A TLS handshake does not begin with a letter.
    while socket.read(1)&.match?(/[A-Z]/) && (line = socket.gets)
      response = respond(*read(line, socket))
      break socket.read if response == :silence
      break if response == :close

      socket.write(response)
      break if response.include?('connection: close')
    end
  rescue SystemCallError
    nil # The client has gone.
  ensure
    socket.close
  end

  def read(line, socket)
    path, query = line.split[1].split('?')
    length = socket.take_while { |header| header != "\r\n" }.grep(/\Acontent-length:/i).join[/\d+/]
    body = socket.read(length.to_i)
    raise Errno::ECONNRESET if body.to_s.bytesize < length.to_i

    [File.basename(path), body.empty? ? { query: } : JSON.parse(body, symbolize_names: true)]
  end

  def respond(call, fields)
    @requests << [call, fields] unless call == 'livez'
    @interceptor.call(call, fields, -> { perform(call, fields) }) || perform(call, fields)
  end

  def decide(call, fields)
    case call
    when 'acquire' then acquire(fields)
    when 'cancel' then cancel(fields)
    when 'renew' then renew(fields)
    when 'release' then release(fields)
    when 'batch' then ok({ answers: fields[:operations].map { |operation| part(renew(operation[:renew])) } })
    when 'declare' then ok({ **fields.slice(:name, :zone), next_period: '2030-01-01T00:00:00.000Z' })
    when 'list' then ok(fields[:query].include?('after=a') ? page('b', nil) : page('a', 'a'))
    else ok({ status: 'live' })
    end
  end

  def acquire(fields)
    return FakeNode.error(409, 'cancelled') if @cancelled.include?(fields[:request_id])

    fields = { name: fields[:names]&.first, **fields }
    lock = @locks[fields[:name]] ||= { **fields, token: SecureRandom.hex(16), fence: @fence += 1 }
    renewed = lock[:request_id] != fields[:request_id]
    return grant(lock, fields, renewed:) if !renewed || (lock[:owner] || 0) == fields[:owner]

    fields[:wait_ms].to_i.positive? ? :silence : FakeNode.held
  end

  def grant(lock, fields, renewed:)
    lock[:use_number] = lock[:use_number] && fields[:new_use] ? lock[:use_number] + 1 : 0
    ok({ **terms(lock), token: lock[:token], renewed: })
  end

  def release(fields)
    return FakeNode.error(409, 'not_holder') unless mine(fields)

    use_number = mine(fields)[:use_number]
    return FakeNode.error(409, 'other_use', use_number:) if fields.fetch(:use_number, 0) != use_number

    ok(@locks.delete(fields[:name]).slice(:name))
  end

  def cancel(fields)
    @cancelled << fields[:request_id]
    @locks.delete_if do |_, lock|
      lock[:request_id] == fields[:request_id] && !lock[:owner] && lock[:fence] != fields[:except_fence]
    end
    ok({})
  end

  def renew(fields)
    too_long = fields[:ttl_ms].to_i > 86_400_000
    return FakeNode.error(400, 'invalid_ttl', min: 100, max: 86_400_000) if too_long

    mine(fields) ? ok(terms(mine(fields).merge!(fields))) : FakeNode.error(409, 'not_holder')
  end

  def mine(fields) = @locks[fields[:name]]&.then { |lock| lock if lock[:token] == fields[:token] }
  def terms(lock) = { **lock.slice(:name, :fence, :ttl_ms), expires_in_ms: lock[:ttl_ms] }
  def page(name, after) = { locks: [{ name: }], next: after }
  def part(response) = { status: response.split[1].to_i, body: JSON.parse(response.lines.last) }
  def ok(body) = FakeNode.response(200, body)
end
