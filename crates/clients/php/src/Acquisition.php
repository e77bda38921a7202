<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * One acquire, from its first request until the caller has the grant. If it ends in any other way, by a refusal, an
 * exception from a signal handler, exit() or a fatal error, it gives back what may have been granted. But a grant
 * with an owner stays: another program with that owner may have got it too, and count on it.
 *
 * @internal
 */
final class Acquisition
{
    /** Proxies close connections that are silent for a minute, so a longer wait becomes several requests. */
    private const WAIT_SECONDS_MAX = 50.0;
    /** Bounds each request of a cleanup, because the caller waits for it. */
    private const CLEANUP_SECONDS_MAX = 3.0;
    /** If the search for a grant takes a free lock, and that answer is lost too, the lock is taken for this long. */
    private const SEARCH_TTL_MS = 1000;

    /** @var array<array-key, true> the tokens that this process has released or lost during the request */
    public array $revoked = [];

    private readonly int|false $process;
    private readonly Registry $registry;
    private readonly SelfWait $selfWait;
    private readonly float $start;
    /** @var array<string, mixed> those of the terms, without `zone_rule` once a node has refused that */
    private array $fields;
    private string $requestId;
    private ?Call $call = null;
    private ?Answer $grant = null;
    private ?Hold $hold = null;
    /** Whether an earlier call with this request id may have been granted. */
    private bool $maybeGranted = false;
    private bool $isSettled = false;

    public function __construct(public readonly Cluster $cluster, public readonly Terms $terms)
    {
        $this->process = getmypid();
        $this->registry = Registry::current();
        $this->selfWait = new SelfWait($cluster, $terms);
        $this->start = Clock::now();
        $this->fields = $terms->fields();
        $this->requestId = bin2hex(random_bytes(16));
    }

    /** @throws LocksteadException */
    public function lock(): Lock
    {
        return $this->run(function (): Lock {
            if ($this->terms->owner !== null) {
                $this->registry->addAcquire($this);
            }
            return $this->toLock($this->obtain());
        });
    }

    /** @throws LocksteadException */
    public function token(): string
    {
        return $this->run(fn (): string => $this->obtain()->string('token'));
    }

    /**
     * @template T
     *
     * @param callable(): T $take makes the caller's result, which is responsible for the lock from then on
     *
     * @return T
     */
    private function run(callable $take): mixed
    {
        FatalErrors::register($this, $this->giveBack(...));
        $givesBack = new Finalizer($this->giveBack(...));
        try {
            $this->completeReleases();
            $result = $take();
            $this->isSettled = true;
            return $result;
        } catch (UnavailableException $trouble) {
            // There is nobody to give anything back to.
            $this->isSettled = true;
            throw $trouble;
        } finally {
            // The finalizer does this too, so an exception from a signal handler can't skip it.
            $this->unregister();
            unset($givesBack);
        }
    }

    private function completeReleases(): void
    {
        if ($this->terms->owner !== null) {
            $this->registry->completeReleases($this->cluster, $this->terms->claim, $this->until());
        }
        $this->revoked = [];
    }

    private function until(): float
    {
        return $this->start + $this->terms->wait + $this->cluster->timeout;
    }

    private function toLock(Answer $answer): Lock
    {
        [$terms, $name, $token] = [$this->terms, $this->terms->nameIn($answer), $answer->string('token')];
        $claim = $terms->pool === [] ? $terms->claim : new Claim(null, $name, $terms->sharing);
        $grant = $this->registry->addGrant(new Grant($this->registry, $this->cluster, $claim, $token));
        $hold = $this->hold = new Hold($this->cluster, $grant, $terms, $answer);
        $hold->register();
        if (array_key_exists($token, $this->revoked)) {
            $hold->revoke();
        }
        return new Lock($hold, $name, $token, $answer->int('fence'), $terms->sharing, $answer->time('period'));
    }

    private function obtain(): Answer
    {
        $waitEnds = $this->start + $this->terms->wait;
        while (true) {
            $isLastRequest = $waitEnds - Clock::now() <= self::WAIT_SECONDS_MAX;
            $this->maybeGranted = $this->maybeGranted || $this->call?->maybeDone === true;
            $call = $this->call = new Call($this->cluster, $this->request($waitEnds));
            $answer = $call->run();
            if ($answer->refusesZoneRule() && array_key_exists('zone_rule', $this->fields)) {
                unset($this->fields['zone_rule']);
                continue;
            }
            JobWarnings::passOn($this->cluster->log, $this->terms->name, $answer);
            if ($answer->code === 'held' && !$isLastRequest) {
                continue;
            }
            if ($answer->code === 'already_done') {
                throw $this->alreadyDone($answer);
            }
            $this->grant = $answer->orThrow(isOfPool: $this->terms->pool !== []);
            foreach ($call->otherAnswers as $other) {
                if ($other->int('fence') !== $answer->int('fence')) {
                    $this->release($other);
                }
            }
            if (array_key_exists($answer->string('token'), $this->revoked)) {
                $this->completeReleases();
            } elseif ($answer->deadline() > Clock::now()) {
                return $answer;
            } else {
                $this->release($answer);
                if (Clock::now() > $this->until()) {
                    throw new UnavailableException('The answer came after the TTL was over. Use a longer one.', false);
                }
            }
            [$this->grant, $this->call, $this->maybeGranted] = [null, null, false];
            $this->requestId = bin2hex(random_bytes(16));
        }
    }

    private function request(float $waitEnds): Request
    {
        [$cluster, $claim, $selfWait, $start] = [$this->cluster, $this->terms->claim, $this->selfWait, $this->start];
        $fields = $this->fields + ['request_id' => $this->requestId];
        // A new client learns its cluster only during the call, so each try looks for this process's own holds.
        // The closure must not hold $this: a cycle would keep the call's connections open.
        $body = static function () use ($cluster, $claim, $selfWait, $fields, $start, $waitEnds): array {
            $selfWait->check();
            if (Registry::current()->isNested($cluster, $claim)) {
                // Any labels would replace those of the outer guard.
                unset($fields['metadata']);
            }
            return $fields + self::times($start, $waitEnds);
        };
        return new Request(Request::ACQUIRE, $body, $this->until());
    }

    private function alreadyDone(Answer $done): AlreadyDoneException
    {
        $name = $this->terms->name;
        foreach ($this->terms->timetable?->warnings($done) ?? [] as $warning) {
            $this->cluster->log->warning("\"$name\": $warning");
        }
        [$period, $next] = [$done->time('period'), $done->time('next_period')];
        return new AlreadyDoneException($name, $period, $next, $done->lastSuccess(), $done->pauseReason());
    }

    /** @return array{wait_ms: int, queued_ms: int} */
    private static function times(float $start, float $waitEnds): array
    {
        $now = Clock::now();
        return [
            'wait_ms' => Seconds::toMilliseconds(max(0.0, min($waitEnds - $now, self::WAIT_SECONDS_MAX))),
            'queued_ms' => (int) (($now - $start) * 1000),
        ];
    }

    private function unregister(): void
    {
        if (!$this->isSettled) {
            $this->hold?->unregister();
        }
        if ($this->terms->owner !== null && getmypid() === $this->process) {
            $this->registry->removeAcquire($this, $this->cleanupEnds());
        }
    }

    private function giveBack(): void
    {
        $this->unregister();
        if ($this->isSettled || $this->terms->owner !== null || getmypid() !== $this->process) {
            FatalErrors::forget($this);
            return;
        }
        $this->call?->close();
        $grant = $this->grant;
        if ($grant === null && ($this->maybeGranted || $this->call?->maybeDone === true)) {
            // The same request id gets the same grant, if there is one.
            $search = ['request_id' => $this->requestId, 'ttl_ms' => self::SEARCH_TTL_MS, 'delay_ms' => 0];
            $grant = $this->cleanUp(Request::ACQUIRE, $search + $this->fields);
        }
        if ($grant !== null) {
            $this->release($grant);
        }
        FatalErrors::forget($this);
    }

    private function release(Answer $grant): void
    {
        if ($this->terms->owner === null && $grant->isNewGrant()) {
            $name = $this->terms->nameIn($grant);
            $this->cleanUp(Request::RELEASE, ['name' => $name, 'token' => $grant->string('token')]);
        }
    }

    private function cleanupEnds(): float
    {
        return Clock::now() + min($this->cluster->timeout, self::CLEANUP_SECONDS_MAX);
    }

    /** @param array<string, mixed> $body */
    private function cleanUp(string $path, array $body): ?Answer
    {
        try {
            return (new Call($this->cluster, new Request($path, $body, $this->cleanupEnds())))->run();
        } catch (LocksteadException) {
            // The TTL ends the lock.
            return null;
        }
    }
}
