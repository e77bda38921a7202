# frozen_string_literal: true

# Ruby's service for test_waits.py. Its workers are threads.

require 'json'
require 'lockstead'

SECONDS = 300

def nest(client, names, work, fences)
  if fences.size == names.size
    sleep work
    $stdout.syswrite("#{JSON.generate({ names:, fences: })}\n")
  else
    client.lock(names[fences.size], ttl: SECONDS, wait: SECONDS) do |lock|
      nest(client, names, work, [*fences, lock.fence])
    end
  end
end

client = Lockstead::Client.new
$stdin.each_line do |line|
  worker = JSON.parse(line)
  Thread.new { nest(client, worker['names'], worker['work'], []) }
end
