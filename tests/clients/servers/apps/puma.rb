# frozen_string_literal: true

# The configuration of Puma, with its application.

require 'lockstead'

client = Lockstead::Client.new
# The workers inherit a connection.
client.get('scheduler')
note = lambda do |event, name, detail|
  File.write(ENV.fetch('JOURNAL'), "#{event} puma #{Process.pid} #{name} #{detail}\n", mode: 'a')
end

workers 2
preload_app!
bind "tcp://127.0.0.1:#{ENV.fetch('PORT')}"
app do |request|
  name, seconds = URI.decode_www_form(request['QUERY_STRING']).to_h.values_at('name', 'seconds')
  client.lock(name, ttl: 5, wait: 60) do |lock|
    note.call('begin', name, lock.fence)
    sleep seconds.to_f
    note.call('end', name, lock.fence)
  end
  [200, {}, []]
rescue Lockstead::Error => e
  note.call('error', name, e.message)
  [500, {}, []]
end
