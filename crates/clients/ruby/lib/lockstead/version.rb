# frozen_string_literal: true

module Lockstead
  VERSION = '0.6.0'
end
