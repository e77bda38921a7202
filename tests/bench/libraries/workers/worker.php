<?php

// PHP's worker. ../worker.py has the commands.

declare(strict_types=1);

use Illuminate\Cache\RedisStore;
use Illuminate\Contracts\Cache\Lock;
use Illuminate\Redis\RedisManager;

if ($argv[1] === 'lockstead') {
    require getenv('CLIENT') . '/autoload.php';
    $client = new Lockstead\Client();
    $lock = fn (string $name): Lockstead\Lock => $client->lock($name, wait: 60);
    $release = fn (Lockstead\Lock $guard) => $guard->release();
} else {
    require 'Illuminate/Cache/autoload.php';
    require 'Illuminate/Redis/autoload.php';
    [$host, $port] = explode(':', getenv('ADDRESS'));
    $store = new RedisStore(new RedisManager(null, 'phpredis', ['default' => ['host' => $host, 'port' => $port]]));
    $lock = function (string $name) use ($store): Lock {
        $guard = $store->lock($name, 30);
        $guard->block(60);
        return $guard;
    };
    $release = fn (Lock $guard): bool => $guard->release() || throw new RuntimeException('the lock was lost');
}

$kept = [];
while ($line = fgets(STDIN)) {
    [$command, $name, $count] = sscanf($line, '%s %s %d');
    if ($command === 'cycle') {
        for ($index = 0; $index < $count; $index++) {
            $release($lock($name));
        }
    } elseif ($command === 'lock') {
        for ($index = 0; $index < $count; $index++) {
            $kept[] = $lock("$name-$index");
        }
    } else {
        array_map($release, $kept);
        $kept = [];
    }
    echo "done\n";
}
