# frozen_string_literal: true

module Lockstead
  VERSION = '0.3.0'
end
