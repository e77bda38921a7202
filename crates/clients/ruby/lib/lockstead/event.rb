# frozen_string_literal: true

module Lockstead
  # What a watch yields. Give its +id+ as +after+ to a later watch, which then goes on from here.
  #
  # If +type+ is 'state', +holds+ replaces all that you knew. Otherwise +hold+ has changed: +type+ is 'held', 'renewed',
  # 'done', 'cooldown' or 'ended'. A hold is a holder as in Client#get, with the +:name+ of its lock, and in 'ended'
  # with +:why+. Its name and its fence identify it.
  Event = Struct.new(:type, :id, :holds, :hold, keyword_init: true)
end
