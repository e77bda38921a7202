# frozen_string_literal: true

module Lockstead
  # The caller's side of a watch. A background thread reads, so that an interruption of the caller, or an error of its
  # block, can never pass for a network error. That thread reads on only when the caller has dealt with the last event.
  class Watch # :nodoc:
    def initialize(cluster, query, renewals:, outages:, after:)
      @cluster = cluster
      @query = Input.boolean(:renewals, renewals) ? { **query, renewals: true } : query
      @outages = Input.boolean(:outages, outages)
      @after = (Input.string(:after, after) unless after.nil?)
    end

    # Yields each Event. However this method ends, it closes the connection.
    def each
      return to_enum unless block_given?

      news = Inbox.new
      demand = Queue.new
      reader = nil
      Thread.handle_interrupt(Background::DEFER) { reader = Background.thread { read(news, demand) } }
      while reader && (event = news.pop)
        raise event, event.message, caller if event.is_a?(Exception)

        yield event
        demand << true
      end
      raise Unavailable, 'the program is ending'
    ensure
      Thread.handle_interrupt(Background::DEFER) do
        reader&.raise(Background::Closed.new)
        reader&.join(Try::CLOSE_MAX)
      end
    end

    def inspect = "#<#{self.class} #{@query}>"

    private

    def read(news, demand)
      Background.interruptible do
        Watcher.new(@cluster, @query, @after).run do |event|
          next if !@outages && Outage::TYPES.include?(event.type)

          news << event
          demand.pop
        end
      end
    rescue StandardError => e
      @cluster.log.flush
      news << e
    ensure
      news.close
    end
  end
  private_constant :Watch
end
