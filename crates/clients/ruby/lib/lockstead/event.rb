# frozen_string_literal: true

module Lockstead
  # What a watch yields. Give its +id+ as +after+ to a later watch, which then goes on from here.
  #
  # If +type+ is 'state', +holds+ replaces all that you knew. Otherwise +hold+ has changed: +type+ is 'held', 'renewed',
  # 'done', 'cooldown' or 'ended'. A hold is a holder as in Client#get, with the +:name+ of its lock, and in 'ended'
  # with +:why+. Its name and its fence identify it. 'held' comes again if the owner replaces the labels.
  #
  # A watch with +outages+ also yields 'disconnected' and 'reconnected', with the id of the last event and no hold.
  Event = Struct.new(:type, :id, :holds, :hold, keyword_init: true) do
    # For 'disconnected': what went wrong at each endpoint. Otherwise nil. It is no member of the struct, because that
    # would change +to_a+, +to_h+ and array patterns for all events.
    attr_accessor :message

    def deconstruct_keys(keys) = message ? { **to_h, message: } : super
  end
end
