<?php

// A program written against the PHP client of 9f7ba7ec. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

declare(strict_types=1);

use Lockstead\{Client, HeldException, Lock, LocksteadException, NotHolderException};

require 'autoload.php';

$check = fn (bool $condition): bool => $condition || throw new LogicException('unexpected result');
$fails = function (string $kind, callable $call): Exception {
    try {
        $call();
    } catch (LocksteadException | InvalidArgumentException $error) {
        return $error instanceof $kind ? $error : throw $error;
    }
    throw new LogicException("expected $kind");
};
$endpoints = explode(',', (string) getenv('LOCKSTEAD_ENDPOINTS'));
$operate = function (string $verb, array $body) use ($check, $endpoints): void {
    $request = ['method' => 'POST', 'header' => 'content-type: application/json', 'content' => json_encode($body)];
    $context = stream_context_create(['http' => $request]);
    $check(file_get_contents("$endpoints[0]/v1/admin/locks/$verb", context: $context) !== false);
};
$client = new Client($endpoints, 30);

// A paused lock counts as held, and a pool passes it over.
$name = '9f7ba7ec/php/paused';
$holder = $client->lock($name, ttl: 600);
$operate('pause', ['name' => $name, 'reason' => 'the sale is on']);
$holder->release();
$refused = $fails(HeldException::class, fn (): Lock => $client->lock($name, wait: 0.1, labels: ['standby' => true]));
$check(str_contains($refused->getMessage(), 'the sale is on') && $refused->holders === []);
$check($client->withAnyOf([$name, "$name/2"], fn (Lock $lock): string => $lock->name, ttl: 600) === "$name/2");
$operate('resume', ['name' => $name]);
$check($client->with($name, fn (Lock $lock): bool => $lock->isHeld(), ttl: 600));

// The error for a lost lock says how it has ended.
$name = '9f7ba7ec/php/broken';
$token = $client->acquire($name, ttl: 600);
$fence = $client->get($name)['holders'][0]['fence'];
$operate('break', ['name' => $name, 'fence' => $fence, 'reason' => 'it hangs', 'holder_is_dead' => true]);
$lost = $fails(NotHolderException::class, fn (): mixed => $client->renew($name, $token));
$check(str_contains($lost->getMessage(), 'it hangs'));

// A job fails if it returns a list of work that has not ended.
$name = '9f7ba7ec/php/job';
$steps = fn (): Generator => yield 1;
$nightly = $client->scheduled('0 3 * * *', 'UTC');
$fails(InvalidArgumentException::class, fn (): mixed => $nightly->with($name, fn (): array => [$steps()], ttl: 600));
$check($client->getJob($name)['last_start']['result'] === 'failed');
