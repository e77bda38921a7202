# frozen_string_literal: true

require 'minitest/autorun'
require 'open3'
require 'timeout'
require_relative '../lib/lockstead'
require_relative 'fake_node'

# A test with a node and a client of it.
class TestCase < Minitest::Test
  LIB = File.expand_path('../lib', __dir__)

  # A logger that keeps its messages.
  Recorder = Struct.new(:debugs, :warnings) do
    def debug(message) = debugs << message
    def warn(message) = warnings << message
  end

  # Like an exception from a trap handler, it is not held back by Thread.handle_interrupt.
  class Strike < Exception; end # rubocop:disable Lint/InheritException -- as SystemExit does

  def setup
    @threads_before = Thread.list
    @node = FakeNode.new
    @log = Recorder.new([], [])
    @client = Lockstead::Client.new(@node.url, logger: @log)
  end

  def teardown = @node.close

  private

  def real_endpoint = ENV.fetch('LOCKSTEAD_ENDPOINTS') { skip 'needs a node in LOCKSTEAD_ENDPOINTS' }.split(',').first
  def new_name = "ruby/#{SecureRandom.hex(8)}"
  def results = @node.requests.filter_map { |call, fields| fields[:result] || 'none' if call == 'release' }

  def eventually(what)
    give_up = Lockstead.now + 30
    until yield
      flunk "never happened: #{what}" if Lockstead.now > give_up
      sleep 0.005
    end
    pass
  end

  # A thread has no name until it runs, so this looks at where it was started.
  def idle? = (Thread.list - @threads_before).none? { |thread| thread.inspect.include?(LIB) }

  # Raises at the nth line or return of the library in this thread. Returns whether the block got that far.
  def strike_at(step, &)
    thread = Thread.current
    trace = TracePoint.new(:line, :return, :c_return) do |point|
      raise Strike if Thread.current == thread && point.path.start_with?(LIB) && (step -= 1).zero?
    end
    trace.enable(&)
    false
  rescue Strike
    true
  end

  # Runs a program in which +client+ is a client of the node, and returns all that it printed. +under+ is a
  # command that starts it.
  def program(code, under: [])
    code = "$stdout.sync = true; client = Lockstead::Client.new(#{@node.url.inspect})\n#{code}"
    ruby = [RbConfig.ruby, '--disable-gems', '-w', "-I#{LIB}", '-rlockstead', '-e', code]
    Open3.popen2e(*under, *ruby) do |_, output, process|
      yield process.pid if block_given?
      Timeout.timeout(60) { output.read }
    ensure
      Process.kill('KILL', process.pid) unless process.join(5)
    end
  end

  def with_environment(variables)
    before = ENV.to_h
    ENV.update(variables)
    yield
  ensure
    ENV.replace(before)
  end
end
