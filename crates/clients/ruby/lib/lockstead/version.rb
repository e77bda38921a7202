# frozen_string_literal: true

module Lockstead
  VERSION = '0.9.0'
end
