# frozen_string_literal: true

require_relative 'test_case'

# Watches: the format of the stream, resuming, and the ways to stop.
class WatchTest < TestCase
  HEAD = "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\nlockstead-cluster: c\r\n"
  CHUNKED = "#{HEAD}transfer-encoding: chunked\r\n\r\n".freeze
  STATE = "event: state\ndata: {\"holds\":[]}\nid: 1\n\n"

  def serve(*responses) = @node.intercept { responses.shift || :silence }
  def closing(text) = "#{HEAD}connection: close\r\n\r\n#{text}"
  def bytewise(text) = CHUNKED + text.b.chars.map { |byte| "1\r\n#{byte}\r\n" }.join
  def queries = @node.requests.map { |_, fields| fields[:query] }

  def change(type, id, **fields)
    "event: #{type}\ndata: #{JSON.generate({ name: 'x', fence: 7, expires_in_ms: 1, **fields })}\nid: #{id}\n\n"
  end

  def test_chunks_may_end_anywhere_and_what_is_unknown_passes
    text = "#{STATE}: alive\n\nevent: new\ndata: ?\nid: 2\n\n#{change('ended', 3, name: "é\u2028", why: 'new')}"
    serve(bytewise(text.gsub("\n", "\r\n")))
    state, ended = @client.watch_prefix.first(2)
    assert_equal ['state', '1', []], [state.type, state.id, state.holds]
    assert_equal ['ended', '3', "é\u2028", 'new'], [ended.type, ended.id, *ended.hold.values_at(:name, :why)]
  end

  def test_it_resumes_after_the_last_whole_block_and_warns_once
    serve(closing("#{STATE}: alive\nid: 2\n\n#{change('held', 3).chop}"),
          FakeNode.error(429, 'overloaded'),
          FakeNode.response(403, 'by the gateway', ''),
          bytewise("event: new\nid: 4\n\nevent: end\ndata: {\"error\":{\"message\":\"stopping\"}}\n\n"),
          closing(change('held', 5)))
    assert_equal %w[1 5], @client.watch('x', renewals: true, after: '0').first(2).map(&:id)
    assert_equal([0, 2, 2, 2, 4].map { "name=x&renewals=true&after=#{_1}" }, queries)
    eventually('all tries are logged') { @log.debugs.size == 4 }
    assert_equal 1, @log.warnings.size
  end

  def test_an_outage_is_reported_once_and_ends_with_the_first_whole_block
    down = FakeNode.error(503, 'no_leader')
    serve(down, closing(STATE), closing(change('held', 2)), closing('event: he'), down, closing(": alive\n\n"), down)
    events = @client.watch('x', outages: true).first(5)
    assert_equal [%w[state 1], %w[held 2], %w[disconnected 2], %w[reconnected 2], %w[disconnected 2]],
                 (events.map { |event| [event.type, event.id] })
    assert_equal [nil, nil, "#{@node.url}: it closed the connection", nil, "#{@node.url}: no_leader"],
                 events.map(&:message)
    assert((events.last in { type: 'disconnected', message: /no_leader/ }))
    assert_equal %i[type id holds hold], events.last.to_h.keys
  end

  def test_errors
    assert_raises(ArgumentError) { @client.watch(nil) }
    assert_raises(ArgumentError) { @client.watch_prefix('', renewals: 'yes') }
    serve(FakeNode.error(404, 'not_found'), closing(STATE), FakeNode.error(403, 'forbidden'),
          FakeNode.response(200, ''))
    assert_equal 'not_found', assert_raises(Lockstead::Refused) { @client.watch('x').first }.code
    assert_equal 'forbidden', assert_raises(Lockstead::Refused) { @client.watch('x').to_a }.code
    hasty = Lockstead::Client.new(@node.url, timeout: 0)
    assert_match(/not an event stream/, assert_raises(Lockstead::Unavailable) { hasty.watch('x').first }.message)
  end

  def test_an_error_of_the_block_is_not_taken_for_a_network_error
    serve(bytewise(STATE))
    assert_raises(EOFError) { @client.watch('x') { raise EOFError } }
  end

  def test_a_timeout_in_the_middle_of_a_chunk_closes_the_connection
    TCPServer.open('127.0.0.1', 0) do |server|
      node = Thread.new { server.accept.then { |socket| socket.write("#{CHUNKED}ff\r\nevent") && socket.read } }
      client = Lockstead::Client.new("127.0.0.1:#{server.addr[1]}")
      assert_raises(Timeout::Error) { Timeout.timeout(0.3) { client.watch('x').first } }
      assert node.join(5)
    end
  end
end
