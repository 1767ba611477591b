<?php

// Seeds counters at 5000 with lifetimes through Laravel's cache at HOST PORT DATABASE, and ignores the errors.
// It prints the next number of each, or "none".
foreach (['Illuminate/Cache', 'Illuminate/Redis', 'Illuminate/Container', 'Predis'] as $package) {
    require "$package/autoload.php";
}
error_reporting(E_ALL & ~E_DEPRECATED);

$attempt = function (callable $call) {
    try {
        return $call();
    } catch (Exception) {
        return false;
    }
};
$seeds = [
    'add' => fn ($cache, $key) => $cache->add($key, 5000, 600),
    'put' => fn ($cache, $key) => $cache->put($key, 5000, 600),
    'putMany' => fn ($cache, $key) => $cache->putMany(["$key-other" => 1, $key => 5000], 600),
    'remember' => fn ($cache, $key) => $cache->remember($key, 600, fn () => 5000),
];
foreach (['phpredis', 'predis'] as $driver) {
    foreach ($seeds as $name => $seed) {
        $servers = ['default' => ['host' => $argv[1], 'port' => $argv[2], 'database' => $argv[3]]];
        $redis = new Illuminate\Redis\RedisManager(new Illuminate\Container\Container(), $driver, $servers);
        $cache = new Illuminate\Cache\Repository(new Illuminate\Cache\RedisStore($redis, $driver));
        $attempt(fn () => $seed($cache, $name));
        echo $attempt(fn () => $cache->increment($name)) ?: 'none', "\n";
    }
}
