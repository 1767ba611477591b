# frozen_string_literal: true

# Prints what the cache of Rails gets from the server at HOST PORT.
# With a third argument, it tries seeds that are not counters.
require 'logger'
require 'active_support'
require 'active_support/core_ext'

cache = ActiveSupport::Cache.lookup_store(
  :redis_cache_store,
  url: "redis://#{ARGV[0]}:#{ARGV[1]}/1", read_timeout: 60, write_timeout: 60, connect_timeout: 60,
  error_handler: ->(exception:, **) { puts "reported: raised #{exception.message}" }
)
add = ->(key, value) { cache.write(key, value, raw: true, unless_exist: true, expires_in: 600) }
seeds = {
  'write' => ->(key) { cache.write(key, 5000, raw: true) },
  'write unless it exists' => ->(key) { [add.call(key, 5000), add.call(key, 9000)] },
  'write_multi' => ->(key) { cache.write_multi({ key => 5000 }, raw: true) },
  'fetch' => ->(key) { cache.fetch(key, raw: true, expires_in: 600) { 5000 } },
  'none' => ->(_key) {}
}
bad_seeds = {
  'serialized' => ->(key) { cache.write(key, 5000) },
  'negative' => ->(key) { add.call(key, -1) }
}

(ARGV[2] ? bad_seeds : seeds).each do |name, seed|
  seeded = seed.call(name)
  next if ARGV[2] && !seeded

  puts "#{name}: #{[seeded, cache.increment(name), cache.increment(name, 10, expires_in: 600)]}"
  puts "#{name}: #{cache.read(name, raw: true)}"
rescue Redis::CommandError => e
  puts "#{name}: raised #{e.message}"
end
