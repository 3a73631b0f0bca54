<?php
// Laravel's cache with phpredis, in database 1 as in a new application. Argument: the address.

require 'Illuminate/Cache/autoload.php';

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};
use Illuminate\Redis\RedisManager;

// Laravel 8 is older than the PHP beside it.
error_reporting(E_ALL & ~E_DEPRECATED);

function check(mixed $expected, mixed $found): void
{
    if ($expected !== $found) {
        throw new Exception('expected ' . json_encode($expected) . ', found ' . json_encode($found));
    }
}

[$host, $port] = explode(':', $argv[1]);
$server = ['host' => $host, 'port' => (int) $port];
$redis = new RedisManager(null, 'phpredis', ['default' => $server, 'cache' => $server + ['database' => 1]]);
$store = (new RedisStore($redis, 'laravel_cache', 'cache'))->setLockConnection('default');
$cache = new Repository($store);
$cache->flush();

check(true, $cache->put('user', ['name' => 'ada'], 3600));
check([['name' => 'ada'], 'default'], [$cache->get('user'), $cache->get('none', 'default')]);
check([true, false], [$cache->has('user'), $cache->has('none')]);
check([false, true], [$cache->add('user', 'grace', 3600), $cache->add('new', 'grace', 3600)]);
check(true, $redis->connection('cache')->ttl('laravel_cache:new') > 3000);
check(['a', 'a'], [$cache->remember('computed', 3600, fn () => 'a'), $cache->rememberForever('computed', fn () => 'b')]);
check([5, 3], [$cache->increment('visits', 5), $cache->decrement('visits', 2)]);
check(true, $cache->putMany(['a' => 'x', 'b' => 'y'], 3600));
check(['a' => 'x', 'b' => 'y', 'none' => null], $cache->many(['a', 'b', 'none']));
check(['x', null], [$cache->pull('a'), $cache->pull('a')]);
check([true, true, false], [$cache->forever('c', 'z'), $cache->forget('c'), $cache->forget('c')]);

[$first, $second] = [$store->lock('import', 3600), $store->lock('import', 3600)];
check([true, false, false], [$first->get(), $second->get(), $second->release()]);
check([true, true], [$store->restoreLock('import', $first->owner())->release(), $second->get()]);

$limiter = new RateLimiter($cache);
check([true, true, false], array_map(fn () => $limiter->attempt('login', 2, fn () => true, 3600), [1, 2, 3]));

// The lock is in database 0.
$cache->flush();
check([null, false], [$cache->get('user'), $first->get()]);
$second->forceRelease();
check('done', $first->get(fn () => 'done'));
echo "ok\n";
