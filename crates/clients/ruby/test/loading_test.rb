# frozen_string_literal: true

require 'tmpdir'
require_relative 'test_case'

# Nothing is loaded after the library has been required.
class LoadingTest < TestCase
  # It prints each attempt to load a file. Encodings are loaded without +require+, and show only as features.
  SPY = <<~RUBY
    loaded = $LOADED_FEATURES.dup
    Object.prepend(Module.new { private def require(name) = puts("required \#{name}") || super })
    at_exit { ($LOADED_FEATURES - loaded).each { puts "loaded \#{_1}" } }
  RUBY

  # It meets failures of each kind in acquires, renewals and a watch, and ends while a thread holds a lock.
  FAILURES = <<~RUBY
    locks = %w[a b].map { client.lock(_1, ttl: 2) }
    locks.each(&:wait_until_lost)
    begin
      Lockstead::Client.new(client.inspect[/http[^>]*/], timeout: 0).watch('x').first
    rescue Lockstead::Unavailable
      puts 'no watch'
    end
    begun = Queue.new
    Thread.new { client.lock('x', keep: 60, wait: 60) { (begun << true) && sleep } }
    begun.pop
  RUBY

  def fail_in_every_way
    failures = ["garbage\r\n\r\n", :close, FakeNode.response(502, "\xFF", ''), FakeNode.error(503, 'no_leader')]
    first = failures.dup
    later = [*failures, :silence]
    @node.intercept do |call, fields|
      next first.shift if call == 'livez'

      later.rotate!.last if %w[batch watch].include?(call) || (call == 'renew' && !fields[:done])
    end
  end

  def without_openssl(&)
    Dir.mktmpdir do |folder|
      File.write("#{folder}/openssl.rb", "raise LoadError, 'cannot load such file -- openssl'")
      with_environment({ 'RUBYLIB' => folder }, &)
    end
  end

  def test_failures_and_the_exit_load_nothing
    fail_in_every_way
    assert_equal "no watch\n", program(SPY + FAILURES)
    assert_equal %w[a b], @node.locks.keys
  end

  def test_a_ruby_without_openssl_works_over_http_and_does_not_search_for_it_again
    fail_in_every_way
    assert_equal("no watch\n", without_openssl { program(SPY + FAILURES) })
  end

  def test_a_ruby_without_openssl_says_that_https_needs_it
    said = without_openssl { program("Lockstead::Client.new('https://127.0.0.1:1')") }
    assert_match(/need a Ruby with OpenSSL \(ArgumentError\)/, said)
  end
end
