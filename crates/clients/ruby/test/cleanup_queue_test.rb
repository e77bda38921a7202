# frozen_string_literal: true

require_relative 'test_case'

# Releases that no node has answered.
class CleanupQueueTest < TestCase
  # Refuses the first release of +name+, and all others.
  def serve_only_a_repeated_release_of(name)
    first = [true]
    @node.intercept do |call, fields|
      FakeNode.error(503, 'no_leader') if call == 'release' && (fields[:name] != name || first.pop)
    end
  end

  def test_work_that_outlasts_its_time_to_keep_is_a_success_without_a_release
    serve_only_a_repeated_release_of('x')
    assert_equal :ran, Lockstead::Client.new(@node.url, timeout: 0, logger: @log).lock('x', keep: 0.05) { :ran }
    eventually('there is a warning') { @log.warnings.grep(/not released yet/).any? }
    eventually('the lock is released') { @node.locks.empty? }
  end

  def test_a_forked_child_repeats_only_its_own_releases
    serve_only_a_repeated_release_of('child')
    said = program(<<~RUBY)
      client = Lockstead::Client.new(#{@node.url.inspect}, timeout: 0)
      10.times { |number| client.lock(number.to_s) { nil } }
      Process.wait(fork { p client.lock('child') { :ran }, (Thread.list - [Thread.main]).all? { _1.join(20) } })
    RUBY
    assert_equal %w[:ran true], said.split
    refute_includes @node.locks, 'child'
  end
end
