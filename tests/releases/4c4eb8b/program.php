<?php

// A program written against the PHP client of 4c4eb8b. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

declare(strict_types=1);

use Lockstead\{Client, HeldException, Lock, LocksteadException};
use Lockstead\{NotHolderException, RefusedException, UnavailableException};

require 'autoload.php';

$check = fn (bool $condition) => $condition || throw new LogicException('unexpected result');
$fails = function (string $kind, callable $call): LocksteadException {
    try {
        $call();
    } catch (LocksteadException $error) {
        return $error instanceof $kind ? $error : throw $error;
    }
    throw new LogicException("expected $kind");
};

$name = '4c4eb8b/php/lock';
$client = new Client(endpoints: null, timeout: 30, key: null, ca: null);
$work = function (Lock $lock) use ($client, $name, $check, $fails): int {
    $lock->renew();
    $check($lock->name === $name && $lock->isHeld() && $lock->validFor() > 0);
    $check($client->acquireAs($name, owner: 'web-3', ttl: 60) === $lock->token);
    $held = $fails(HeldException::class, fn () => $client->acquire($name));
    $check($held->holders[0]['fence'] === $lock->fence && $held->expiresIn > 0);
    $check($client->get($name)['holders'][0]['metadata']['why'] === 'test');
    $check(array_column([...$client->list(prefix: '4c4eb8b/php/')], 'name') === [$name]);
    return $lock->fence;
};
$fence = $client->with(name: $name, work: $work, ttl: 60, wait: 1, owner: 'web-3', delay: 1, labels: ['why' => 'test']);
$check($client->get($name) === null);

$token = $client->acquire($name, ttl: 60, wait: 1);
$client->renew($name, token: $token, ttl: 90);
$client->release($name, token: $token);
$fails(NotHolderException::class, fn () => $client->renew($name, $token));
$check($fails(RefusedException::class, fn () => $client->acquire($name, 0.001))->errorCode === 'invalid_ttl');
$check(is_subclass_of(UnavailableException::class, LocksteadException::class));

$lock = $client->lock($name, 60, 1, null, 0, [], false);
$check($lock->fence > $fence);
$check($client->breakLock($name, fence: $lock->fence, reason: 'test', holderIsDead: true)['free_in_ms'] === 0);
$fails(NotHolderException::class, $lock->release(...));
$client->lock($name, unlessDone: true)->keep(seconds: 600);
$check($fails(HeldException::class, fn () => $client->with($name, $work, wait: 60, keep: 600))->holders[0]['done']);
