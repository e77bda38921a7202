<?php

// A program written against the PHP client of df7ef9a. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

declare(strict_types=1);

use Lockstead\{AlreadyDoneException, Client, Event, HeldException, Lock, LocksteadException};
use Lockstead\{NotHolderException, Seconds, UnavailableException};

require 'autoload.php';

$check = fn (bool $condition) => $condition || throw new LogicException('unexpected result');
$fails = function (string $kind, callable $call): Exception {
    try {
        $call();
    } catch (LocksteadException | InvalidArgumentException $error) {
        return $error instanceof $kind ? $error : throw $error;
    }
    throw new LogicException("expected $kind");
};

// The options of the client, in a subclass that overrides the new methods.
$logger = new class {
    /** @var list<string> */
    public array $warnings = [];

    /** @param array<string, mixed> $context */
    public function debug(string $message, array $context): void
    {
    }

    /** @param array<string, mixed> $context */
    public function warning(string $message, array $context): void
    {
        $this->warnings[] = $message;
    }
};
$endpoints = explode(',', (string) getenv('LOCKSTEAD_ENDPOINTS'));
$client = new class ($endpoints, new DateInterval('PT30S'), keyFile: null, logger: $logger) extends Client {
    public function using(
        ?bool $shared = null,
        ?int $limit = null,
        ?int $permits = null,
        string|array|null $also = null,
    ): static {
        return parent::using($shared, $limit, $permits, $also);
    }

    public function scheduled(
        string $schedule,
        string|DateTimeZone|null $zone = null,
        ?DateTimeInterface $at = null,
    ): static {
        return parent::scheduled($schedule, $zone, $at);
    }

    public function watch(string $name, bool $renewals = false, ?string $after = null): Generator
    {
        return parent::watch($name, $renewals, $after);
    }

    public function watchPrefix(string $prefix = '', bool $renewals = false, ?string $after = null): Generator
    {
        return parent::watchPrefix($prefix, $renewals, $after);
    }
};
$check(Seconds::of(interval: new DateInterval('PT1M')) === 60.0);
$keyFile = new SplFileInfo(__FILE__);
$fails(InvalidArgumentException::class, fn () => new Client($endpoints, ca: $keyFile, keyFile: $keyFile));
$unavailable = new UnavailableException('no node', maybeDone: false, isStranger: true);
$check($unavailable->isStranger && !$unavailable->maybeDone);

// Semaphores, shared locks and several locks.
$pool = 'df7ef9a/php/pool';
$permits = $client->using(limit: 3, permits: 2)->lock($pool, ttl: 600);
$held = $fails(HeldException::class, fn () => $client->using(limit: 3)->using(permits: 2)->acquire($pool));
$check([$held->name, $held->holderCount, $held->permitsTaken, $held->holders[0]['limit']] === [$pool, 1, 2, 3]);
$permits->release();
$readers = $client->using(shared: true);
$view = $readers->with($pool, fn () => $readers->with($pool, fn () => $client->get($pool), ttl: 600), ttl: 600);
$check($view['holder_count'] === 2 && $view['holders'][0]['mode'] === 'shared');
$names = ['df7ef9a/php/b', 'df7ef9a/php/a'];
$check($client->using(also: [$names[1]])->with($names[0], fn (Lock $lock) => $lock->names, ttl: 600) === $names);

// Scheduled jobs. A fixed time selects the period.
$name = 'df7ef9a/php/job';
$period = new DateTimeImmutable('2024-03-01T03:00:00Z');
$nightly = $client->scheduled(schedule: '0 3 * * *', zone: new DateTimeZone('UTC'), at: $period->modify('+1 hour'));
$check($client->getJob(name: $name) === null);
$run = $nightly->lock($name, ttl: 600);
$held = $fails(HeldException::class, fn () => $nightly->lock($name));
$check($run->period == $period && $held->period == $period && $held->holderPeriod == $period);
$run->failed();
$check($client->getJob($name)['last_failure']['fence'] === $run->fence);
$run = $nightly->lock($name, ttl: 600);
$run->done();
$done = $fails(AlreadyDoneException::class, fn () => $nightly->with($name, fn () => $check(false)));
$check($done instanceof HeldException && $done->lastSuccess['fence'] === $run->fence);
$check($done->period == $period && $done->nextPeriod == $period->modify('+1 day'));
$check($client->scheduled('0 3 * * *', 'UTC', $done->nextPeriod)->with($name, fn () => 'ran', ttl: 600) === 'ran');

// Watches, lost locks and the logger.
$name = 'df7ef9a/php/watched';
$events = $client->watch(name: $name, renewals: true);
$state = $events->current();
$check($state == new Event(type: 'state', id: $state->id, holds: [], hold: null));
$lock = $client->lock($name, ttl: 600, labels: ['number' => 7]);
$check($lock->lostReason() === null && $lock->period === null);
$client->renew($name, $lock->token, ttl: 900);
$client->breakLock($name, $lock->fence, 'test', holderIsDead: true);
$logger->warnings = [];
$fails(NotHolderException::class, $lock->release(...));
$check($lock->lostReason() === 'not_holder' && count($logger->warnings) === 1);
foreach (['held', 'renewed', 'cooldown', 'ended'] as $type) {
    $events->next();
    $event = $events->current();
    $check([$event->type, $event->hold['name'], $event->hold['fence']] === [$type, $name, $lock->fence]);
}
$check($event->hold['why'] === 'broken' && $event->hold['metadata']['number'] === '7');
$check($client->watchPrefix(prefix: $name, renewals: false, after: $state->id)->current()->type === 'held');
