<?php

// A program that follows the manual of 0.8.0. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

declare(strict_types=1);

use Lockstead\{AlreadyDoneException, Client, HeldException, NotHolderException};

require 'vendor/autoload.php';

$check = fn (bool $condition): bool => $condition || throw new LogicException('unexpected result');
$checkThrows = function (string $expected, callable $call): void {
    try {
        $call();
    } catch (Exception $thrown) {
        if ($thrown instanceof $expected) {
            return;
        }
        throw $thrown;
    }
    throw new LogicException("expected $expected");
};

$client = new Client();

// A held lock is refused.
$kept = $client->lock('kept', ttl: 5);
$checkThrows(HeldException::class, fn () => $client->lock('kept'));

// A broken lock is lost. A waiter gets it when its TTL is over.
$broken = $client->lock('broken', ttl: 5);
$client->breakLock('broken', $broken->fence, 'test');
// Nothing renews the first lock during a wait, so each wait is short.
for ($waiter = null, $waits = 0; $waiter === null; $waits++) {
    $kept->renew();
    try {
        $waiter = $client->lock('broken', wait: 1);
    } catch (HeldException) {
        $check($waits < 60);
    }
}
$check($waiter->fence > $broken->fence);
$waiter->release();
$checkThrows(NotHolderException::class, $broken->renew(...));

// The first lock is older than its TTL by now, so only renewals have kept it.
$kept->release();

// A released lock is free at once.
$client->with('kept', fn (Lockstead\Lock $again) => $check($again->fence > $kept->fence));

// An owner enters its lock again, and holds it until its last guard ends.
$outer = $client->lock('owned', owner: 'web-3');
$inner = $client->lock('owned', owner: 'web-3');
$check($inner->fence === $outer->fence);
$inner->release();
$checkThrows(HeldException::class, fn () => $client->lock('owned'));
$outer->release();
$client->lock('owned')->release();

// A job runs once in its period.
$runs = 0;
$work = function () use (&$runs): void {
    $runs++;
};
$client->scheduled('@yearly')->with('job', $work);
$checkThrows(AlreadyDoneException::class, fn () => $client->scheduled('@yearly')->with('job', $work));
$check($runs === 1);
