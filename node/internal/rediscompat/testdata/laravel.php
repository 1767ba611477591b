<?php

// Prints what Laravel's cache gets from the server at HOST PORT, through phpredis and Predis.
// With a third argument, it tries seeds that are not counters.
foreach (['Illuminate/Cache', 'Illuminate/Redis', 'Illuminate/Container', 'Predis'] as $package) {
    require "$package/autoload.php";
}
error_reporting(E_ALL & ~E_DEPRECATED);

$seeds = [
    'add with a lifetime' => fn ($cache, $key) => [$cache->add($key, 5000, 600), $cache->add($key, 9000, 600)],
    'add zero' => fn ($cache, $key) => [$cache->add($key, 0, 600), $cache->add($key, 9000, 600)],
    'add' => fn ($cache, $key) => [$cache->add($key, 5000), $cache->add($key, 9000)],
    'put' => fn ($cache, $key) => $cache->put($key, 5000, 600),
    'putMany' => fn ($cache, $key) => $cache->putMany([$key => 5000], 600),
    'forever' => fn ($cache, $key) => $cache->forever($key, 5000),
    'remember' => fn ($cache, $key) => $cache->remember($key, 600, fn () => 5000),
];
$unknownScript = "return redis.call('setnx', KEYS[1], ARGV[1])";
$badSeeds = [
    'negative' => fn ($cache, $key) => $cache->add($key, -1, 600),
    'serialized' => fn ($cache, $key) => $cache->add($key, [5000], 600),
    'setnx' => fn ($cache, $key) => $cache->connection()->setnx($key, 'i:5000;'),
    'unknown script' => fn ($cache, $key) => $cache->connection()->eval($unknownScript, 1, $key, 5000),
];

foreach (['phpredis', 'predis'] as $driver) {
    $servers = ['default' => ['host' => $argv[1], 'port' => $argv[2], 'database' => 1]];
    $redis = new Illuminate\Redis\RedisManager(new Illuminate\Container\Container(), $driver, $servers);
    $cache = new Illuminate\Cache\Repository(new Illuminate\Cache\RedisStore($redis, $driver));
    foreach (isset($argv[3]) ? $badSeeds : $seeds as $name => $seed) {
        try {
            $results = [$seed($cache, $name), $cache->increment($name), $cache->increment($name, 10)];
            echo "$driver $name: ", json_encode([...$results, $cache->get($name)]), "\n";
        } catch (RedisException | Predis\Response\ServerException $error) {
            echo "$driver $name: raised ", $error->getMessage(), "\n";
        }
    }
}
