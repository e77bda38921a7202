# frozen_string_literal: true

module Lockstead
  VERSION = '0.4.0'
end
