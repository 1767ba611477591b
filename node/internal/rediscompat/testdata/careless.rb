# frozen_string_literal: true

# Seeds counters at 5000 with lifetimes through the cache of Rails at HOST PORT DATABASE, and ignores the errors.
# It prints the next number of each, or "none".
require 'logger'
require 'active_support'
require 'active_support/core_ext'

cache = ActiveSupport::Cache.lookup_store(
  :redis_cache_store,
  url: "redis://#{ARGV[0]}:#{ARGV[1]}/#{ARGV[2]}", read_timeout: 60, write_timeout: 60, connect_timeout: 60
)
attempt = lambda do |&call|
  call.call
rescue Redis::BaseError
  nil
end
{
  'write' => ->(key) { cache.write(key, 5000, raw: true, expires_in: 600) },
  'add' => ->(key) { cache.write(key, 5000, raw: true, unless_exist: true, expires_in: 600) },
  'write_multi' => ->(key) { cache.write_multi({ "#{key}-other" => 1, key => 5000 }, raw: true, expires_in: 600) },
  'fetch' => ->(key) { cache.fetch(key, raw: true, expires_in: 600) { 5000 } }
}.each do |name, seed|
  attempt.call { seed.call(name) }
  puts attempt.call { cache.increment(name) } || 'none'
end
