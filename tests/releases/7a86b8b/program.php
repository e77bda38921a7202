<?php

// A program written against the PHP client of 7a86b8b. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

declare(strict_types=1);

use Lockstead\{AlreadyDoneException, Client, Event, HeldException, Lock, LocksteadException};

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
$logger = new class {
    public string $warnings = '';

    /** @param array<string, mixed> $context */
    public function debug(string $message, array $context): void
    {
    }

    /** @param array<string, mixed> $context */
    public function warning(string $message, array $context): void
    {
        $this->warnings .= $message;
    }
};

// A subclass that overrides the new methods.
$endpoints = explode(',', (string) getenv('LOCKSTEAD_ENDPOINTS'));
$client = new class ($endpoints, 30, logger: $logger) extends Client {
    public function watching(bool $outages): static
    {
        return parent::watching(outages: $outages);
    }

    public function withAnyOf(
        array $pool,
        callable $work,
        float $ttl = 30,
        float $wait = 0,
        float $delay = 0,
        array $labels = [],
    ): mixed {
        return parent::withAnyOf(pool: $pool, work: $work, ttl: $ttl, wait: $wait, delay: $delay, labels: $labels);
    }

    public function lockAnyOf(array $pool, float $ttl = 30, float $wait = 0, float $delay = 0, array $labels = []): Lock
    {
        return parent::lockAnyOf(pool: $pool, ttl: $ttl, wait: $wait, delay: $delay, labels: $labels);
    }

    public function declareJob(
        string $name,
        string $schedule,
        string|DateTimeZone|null $zone = null,
        ?float $overdueAfter = null,
    ): DateTimeImmutable {
        return parent::declareJob(name: $name, schedule: $schedule, zone: $zone, overdueAfter: $overdueAfter);
    }
};

// Pools.
$pool = ['7a86b8b/php/b', '7a86b8b/php/a'];
$first = $client->lockAnyOf($pool, ttl: 600, labels: ['try' => 1]);
$second = $client->lockAnyOf($pool, ttl: 600, wait: 1, delay: 1);
$check([$first->name, $second->name] === $pool);
$check($fails(HeldException::class, fn (): Lock => $client->lockAnyOf($pool))->name === $pool[0]);
$first->release();
$second->release();
$slots = $client->using(limit: 2);
$inner = fn (): string => $slots->withAnyOf($pool, fn (Lock $lock): string => $lock->name, ttl: 600);
$check($slots->withAnyOf($pool, $inner, ttl: 600) === $pool[0]);

// A lock with an owner is re-entrant.
$name = '7a86b8b/php/owned';
$outer = $client->lock($name, ttl: 600, owner: 'web-3');
$check($client->with($name, fn (Lock $lock): int => $lock->fence, ttl: 600, owner: 'web-3') === $outer->fence);
$check($outer->isHeld() && $client->get($name) !== null);
$client->release($name, $outer->token);
$check(!$outer->isHeld());

// Declared and paused jobs, work that is only returned, and the node's warnings.
$name = '7a86b8b/php/job';
$check($client->declareJob($name, '0 3 * * *', new DateTimeZone('UTC'), 90)->getTimestamp() % 86400 === 3 * 3600);
$job = $client->getJob($name);
$check([$job['last_start']['result'], $job['overdue_after_ms'], $job['paused']] === ['declared', 90000, null]);
$nightly = $client->scheduled('0 3 * * *', 'UTC');
$fails(InvalidArgumentException::class, fn (): mixed => $nightly->with($name, fn (): Closure => $inner, ttl: 600));
$check($client->getJob($name)['last_failure']['result'] === 'failed');
$body = json_encode(['name' => $name, 'reason' => 'moving']);
$request = ['method' => 'POST', 'header' => 'content-type: application/json', 'content' => $body];
file_get_contents("$endpoints[0]/v1/admin/jobs/pause", context: stream_context_create(['http' => $request]));
$refused = $fails(AlreadyDoneException::class, fn (): Lock => $nightly->lock($name));
$check($refused->paused === 'moving' && $refused->lastSuccess === null);
$client->declareJob("$name/misleading", '*/90 * * * *', 'UTC');
$check(str_contains($logger->warnings, "$name/misleading"));

// Watches that report outages.
$state = $client->watching(outages: true)->watch($name)->current();
$check($state->type === 'state' && $state->message === null);
$check((new Event(type: 'disconnected', id: $state->id, message: 'no node'))->message === 'no node');
