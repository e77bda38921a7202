# frozen_string_literal: true

require_relative 'test_case'

# Declared and paused jobs, and the cluster's warnings.
class JobTest < TestCase
  def warn_of(*warnings)
    @node.intercept do |call, _, perform|
      next unless %w[acquire declare].include?(call)

      FakeNode.response(200, JSON.parse(perform.call.lines.last).merge('warnings' => warnings))
    end
  end

  def test_a_declared_job_is_known_before_it_runs
    client = Lockstead::Client.new(real_endpoint)
    name = new_name
    first = client.declare_job(name, '@yearly', zone: 'UTC', overdue_after: 7200)
    job = client.job(name)
    assert_equal [1, 1, 0], [first.month, first.day, first.hour]
    assert_operator first, :>, Time.now
    assert_equal [1, 7_200_000], [job[:last_start][:fence], job[:overdue_after_ms]]
    assert_equal 'invalid_field', assert_raises(Lockstead::Refused) { client.declare_job(name, 'often') }.code
  end

  def test_a_node_that_cannot_declare_is_an_error
    @node.intercept { |call| FakeNode.error(404, 'not_found') if call == 'declare' }
    assert_equal 'not_found', assert_raises(Lockstead::Refused) { @client.declare_job('x', '@daily') }.code
    assert_raises(ArgumentError) { @client.declare_job('x', '@daily', overdue_after: '2h') }
  end

  def test_a_paused_job_says_why
    client = Lockstead::Client.new(real_endpoint)
    name = new_name
    run = -> { client.lock(name, schedule: '@yearly', zone: 'UTC') { nil } }
    run.call
    assert_nil assert_raises(Lockstead::AlreadyDone, &run).paused
    Net::HTTP.post(URI("#{real_endpoint}/v1/admin/jobs/pause"), JSON.generate({ name:, reason: 'a move' }),
                   'content-type' => 'application/json').value
    error = assert_raises(Lockstead::AlreadyDone, &run)
    assert_equal ['a move', "\"#{name}\": the job is paused: a move"], [error.paused, error.message]
  end

  def test_a_warning_comes_once_for_each_name_and_text_even_without_a_logger
    warn_of("odd\n\e[0m", 7)
    said = program(<<~'RUBY')
      2.times { client.lock('a', schedule: '@daily') { nil } }
      %w[a b b].each { Lockstead::Client.new(client.inspect[/http[^>]*/]).declare_job(_1, '@daily') }
      Thread.list.each { _1.join unless _1 == Thread.main }
    RUBY
    assert_equal ['lockstead: "a": odd\n\e[0m', 'lockstead: "b": odd\n\e[0m'], said.lines(chomp: true).sort
  end

  def test_refusals_have_warnings_too
    name = new_name
    %w[held already_done].each do |code|
      @node.intercept { FakeNode.held(code:, warnings: [code]) }
      assert_raises(Lockstead::Held) { @client.lock(name, schedule: '@daily') }
    end
    eventually('two warnings') { @log.warnings.size == 2 }
    assert_equal(%w[held already_done], @log.warnings.map { _1.split.last })
  end

  def test_the_oldest_warning_is_forgotten
    name = new_name
    [%w[first], Array.new(10_000, &:to_s), %w[9999 first]].each do |warnings|
      @log.warnings.clear
      warn_of(*warnings)
      @client.declare_job(name, '@daily')
      eventually('the last warning') { @log.warnings.last&.end_with?(" #{warnings.last}") }
    end
    assert_equal 1, @log.warnings.size
  end
end
