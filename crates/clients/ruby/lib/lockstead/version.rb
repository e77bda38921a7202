# frozen_string_literal: true

module Lockstead
  VERSION = '0.8.0'
end
