# frozen_string_literal: true

require_relative 'test_case'

# What Net::HTTP would get wrong on its own.
class NetworkTest < TestCase
  # Gives the first acquires the responses that these lambdas make of the real one.
  def spoil(*changes)
    @node.intercept { |call, _, perform| changes.shift&.call(perform.call) if call == 'acquire' }
  end

  def chunked(body) = "Transfer-Encoding: chunked\r\n\r\n#{body.bytesize.to_s(16)}\r\n#{body}\r\n0\r\n\r\n"

  def request_ids = @node.requests.filter_map { |_, fields| fields[:request_id] }

  def test_a_response_that_is_not_whole_or_not_a_grant_is_asked_for_again
    spoil(->(real) { real.sub(/content-length: \d+/, "connection: close\r\ncontent-length: 999") },
          ->(real) { real.sub('"fence"', '"other"') },
          ->(_) { FakeNode.response(403, { error: { code: 'forbidden', message: 'by the gateway' } }, '') },
          ->(real) { real.sub("\r\n", "\r\nx: #{'y' * 500_000}\r\n") })
    assert_equal 1, @client.lock('x', wait: 60, &:fence)
    assert_operator request_ids.size, :>=, 5
    assert_equal 1, request_ids.uniq.size
  end

  def test_a_response_may_have_any_valid_format
    formats = [->(real) { real.gsub(/^[a-z-]+:/, &:upcase) },
               ->(real) { real.gsub("\r\n", "\n") },
               ->(real) { real.sub(': c', ":\r\n c ") },
               ->(real) { "HTTP/1.1 103 Early Hints\r\n\r\n#{real}" },
               ->(real) { real.sub(/content-length: \d+\r\n\r\n(.*)/) { chunked(Regexp.last_match(1)) } }]
    formats.each do |format|
      spoil(format)
      assert_equal :ran, @client.lock('x') { :ran }
    end
    assert_empty @log.debugs.grep_v(/no answer within/)
  end

  def test_the_text_of_a_proxy_is_short_and_has_no_secrets_or_control_characters
    @node.intercept { |_, fields| FakeNode.response(502, "\e[2J\xFF#{fields[:token]} #{'x' * 9999}", '') }
    client = Lockstead::Client.new(@node.url, timeout: 0, logger: @log)
    message = assert_raises(Lockstead::Unavailable) { client.release('x', 'ab' * 16) }.message
    eventually('the try is logged') { @log.debugs.grep(/502/).any? }
    refute_match(/\e|abab|x{200}/, message + @log.debugs.join)
  end

  def test_a_connection_is_reused_and_replaced_when_it_turns_out_closed
    20.times { @client.lock('x') { nil } }
    assert_operator @node.connections, :<, 20
    spoil(->(_) { :close })
    assert_equal :ran, Lockstead::Client.new(@node.url, timeout: 0).tap { _1.list.first }.lock('x') { :ran }
  end

  def test_a_slow_try_is_heard_after_a_second_one_has_started
    first = [true]
    @node.intercept do |call|
      next unless call == 'acquire'
      next :silence unless first.pop

      sleep 0.01 until request_ids.size > 1
    end
    assert_equal :ran, @client.lock('x') { :ran }
  end

  def test_a_logger_that_blocks_holds_up_nothing
    gate = Queue.new
    @log.define_singleton_method(:debug) { |_| gate.pop }
    spoil(->(_) { FakeNode.error(503, 'no_leader') })
    assert_equal :ran, @client.lock('x') { :ran }
    eventually('the logger is called') { gate.num_waiting == 1 }
  ensure
    gate.close
  end
end
