# frozen_string_literal: true

require_relative 'test_case'

# Calls that are under way at a fork.
class ForkTest < TestCase
  # Runs a program with two more methods. +forked?+ returns in the child first, and in the parent once the child has
  # ended. +outcome+ prints how its block has ended, makes a new call, and ends a child.
  def forking(code) = program(<<~RUBY + code)
    PARENT = Process.pid
    def forked? = (child = fork).nil? || !Process.wait(child)
    define_method(:outcome) do |&call|
      puts call.call
    rescue Lockstead::Unavailable => e
      puts e.message[/forked/]
    ensure
      client.list('other').first
      exit! if Process.pid != PARENT
    end
  RUBY

  def test_a_child_never_gets_the_grant_of_its_parent_wherever_a_trap_handler_forks
    said = forking(<<~RUBY)
      trace = TracePoint.new(:line) do |point|
        next unless Process.pid == PARENT && Thread.current == Thread.main

        forked? if point.path.end_with?('/task.rb', '/background.rb') && point.method_id != :initialize
      end
      outcome { trace.enable { client.acquire('x') } && 'granted' }
    RUBY
    assert_equal [%w[forked granted], 1], [said.split.uniq, said.split.count('granted')]
    assert_equal 1, @node.requests.filter_map { |_, fields| fields[:request_id] }.uniq.size
  end

  def test_a_watch_in_a_suspended_fiber_ends_in_a_child
    said = forking(<<~RUBY)
      client = Lockstead::Client.new(#{real_endpoint.inspect})
      events = client.watch(name = #{new_name.inspect})
      events.next
      client.acquire(name)
      forked?
      outcome { events.next.type }
    RUBY
    assert_equal %w[forked held], said.split
  end

  def test_a_child_and_another_fiber_do_not_claim_the_holds_of_a_caller
    said = program(<<~RUBY)
      cluster = client.instance_variable_get(:@cluster)
      show = proc { puts Lockstead.const_get(:CallerHolds).header(cluster).gsub(/[0-9]+/, 'N') }
      client.lock('x') do
        Process.wait(fork(&show))
        Fiber.new(&show).resume
        show.call
      end
    RUBY
    assert_equal %w[none none N], said.split
  end
end
