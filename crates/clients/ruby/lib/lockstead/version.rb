# frozen_string_literal: true

module Lockstead
  VERSION = '0.5.0'
end
