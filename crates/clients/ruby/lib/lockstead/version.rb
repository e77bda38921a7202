# frozen_string_literal: true

module Lockstead
  VERSION = '0.7.0'
end
