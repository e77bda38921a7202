# frozen_string_literal: true

require_relative 'test_case'

# A test suite with WebMock, which lets requests to localhost through. It replaces the sockets of Net::HTTP.
class WebMockTest < TestCase
  ENABLE = "require 'webmock'; WebMock.enable!; WebMock.disable_net_connect!(allow_localhost: true)"
  # With so many waiters the client is busy, and looks at the descriptors of its connections.
  CROWD = <<~RUBY
    client = Lockstead::Client.new(ARGV[0])
    first = client.lock(ARGV[1])
    threads = Array.new(20) { Thread.new { client.lock(ARGV[1], wait: 30) { :ok } } }
    nil until client.get(ARGV[1])[:waiters].size == 20 || !threads.all?(&:alive?)
    first.release
    puts threads.map(&:value).count(:ok)
  RUBY

  def test_many_threads_get_a_lock_in_turn_whichever_library_is_loaded_first
    skip 'needs the gem webmock' if Gem::Specification.find_all_by_name('webmock').empty?
    [ENABLE, "require 'lockstead'"].permutation do |setup|
      code = [*setup, CROWD].join("\n")
      said, = Open3.capture2e(RbConfig.ruby, '-W0', "-I#{LIB}", '-e', code, real_endpoint, new_name)
      assert_equal "20\n", said
    end
  end
end
