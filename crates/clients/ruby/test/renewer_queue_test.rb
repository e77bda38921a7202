# frozen_string_literal: true

require_relative 'test_case'

# The removal of a lease from the queue of renewals.
class RenewerQueueTest < Minitest::Test
  # A lease that counts how often it is compared.
  FakeLease = Struct.new(:due, :lead, :comparisons) do
    def ==(other)
      self.comparisons += 1
      equal?(other)
    end
  end

  def setup
    @queue = Lockstead.const_get(:RenewerQueue).new
    @leases = Array.new(1000) { |number| FakeLease.new(number / 10, 0, 0) }
    @leases.each { |lease| @queue.add(lease) }
  end

  def test_a_release_searches_only_the_leases_that_are_due_with_it
    @leases.values_at(0, 505, 999).each { |lease| assert @queue.delete(lease) }
    assert_operator @leases.sum(&:comparisons), :<=, 30
  end

  def test_a_lease_is_found_wherever_a_retry_has_put_it
    [-1, 50, 200].product([-1, 20, 50, 70, 200]).each do |regular, retried|
      lease = FakeLease.new(regular, 0, 0)
      @queue.add_alone(lease, retried)
      assert @queue.delete(lease)
      refute @queue.delete(lease)
    end
    @leases.each { |lease| assert_same lease, @queue.shift }
    assert_empty @queue
  end
end
