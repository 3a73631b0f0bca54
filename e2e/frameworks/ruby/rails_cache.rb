# Rails' cache store for Redis, with the calls that its guide documents. Argument: the address.

require "active_support"
require "active_support/cache"
require "active_support/core_ext/numeric/time"
require "active_support/notifications"

def check(expected, found)
  raise "expected #{expected.inspect}, found #{found.inspect}" unless expected == found
end

# Rails turns an error of Redis into a miss, unless a handler raises it.
def store(database, **options)
  handler = ->(method:, returning:, exception:) { raise exception }
  ActiveSupport::Cache.lookup_store(
    :redis_cache_store,
    url: "redis://#{ARGV[0]}/#{database}", read_timeout: 30, write_timeout: 30, error_handler: handler, **options
  )
end

cache = store(0)
cache.clear
cache.write("user", { name: "ada" }, expires_in: 1.hour)
check({ name: "ada" }, cache.read("user"))
check([true, false], [cache.exist?("user"), cache.exist?("none")])
check([false, true], %w[user new].map { |key| cache.write(key, 1, unless_exist: true) })
check([7, 7], [7, 8].map { |value| cache.fetch("computed", expires_in: 1.hour, race_condition_ttl: 5) { value } })
check(9, cache.fetch("computed", force: true) { 9 })
cache.write("large", "x" * 100_000)
check(100_000, cache.read("large").size)
cache.write("k" * 2000, "long key")
check("long key", cache.read("k" * 2000))
cache.write("versioned", 1, version: 1)
check([1, nil], [1, 2].map { |version| cache.read("versioned", version: version) })

cache.write_multi({ "a" => 1, "b" => 2 })
check({ "a" => 1, "b" => 2 }, cache.read_multi("a", "b", "none"))
check({ "a" => 1, "c" => "c" }, cache.fetch_multi("a", "c") { |key| key })
check([1, 0], [cache.delete("a"), cache.delete("a")])
check(2, cache.delete_multi(%w[b c none]))

check([5, 3], [cache.increment("visits", 5, expires_in: 1.hour), cache.decrement("visits", 2)])
check("3", cache.read("visits", raw: true))
check(true, cache.redis.ttl("visits").between?(3000, 3600))

# More keys than one SCAN page holds.
views = (1..2500).map { |number| "views/#{number}" }
views.each_slice(250) { |keys| cache.write_multi(keys.to_h { |key| [key, 1] }) }
cache.delete_matched("views/*")
check([0, true], [views.each_slice(500).sum { |keys| cache.read_multi(*keys).size }, cache.exist?("user")])

shop, other_database = store(0, namespace: "shop"), store(1)
[shop, other_database].each { |other| other.write("user", "grace") }
shop.clear
check([nil, { name: "ada" }], [shop.read("user"), cache.read("user")])
cache.clear
check([nil, "grace"], [cache.read("user"), other_database.read("user")])

# Check and set, as the client's guide shows it. The first attempt conflicts with a write by another client.
redis, other = cache.redis, store(0).redis
results = [true, false].map do |interferes|
  redis.watch("stock") do
    count = redis.get("stock").to_i
    other.set("stock", 10) if interferes
    redis.multi { |transaction| transaction.set("stock", count + 1) }
  end
end
check([[nil, ["OK"]], "11"], [results, redis.get("stock")])
puts "ok"
