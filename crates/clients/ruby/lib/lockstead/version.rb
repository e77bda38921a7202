# frozen_string_literal: true

module Lockstead
  VERSION = '0.2.0'
end
