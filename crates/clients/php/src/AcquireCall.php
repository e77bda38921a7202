<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * One acquire, from its first request until the caller has the grant. If it ends in any other way, by a refusal, an
 * exception from a signal handler, exit() or a fatal error, it gives back what may have been granted.
 *
 * @internal
 */
final class AcquireCall
{
    /** The leader keeps a place for only 5 s, and the next poll needs some of that time to get there. */
    private const BETWEEN_POLLS_SECONDS_MAX = 1.0;
    /** Bounds the releases that were put off for this acquire, because the caller waits for them. */
    private const CLEANUP_SECONDS_MAX = 3.0;

    private readonly Process $process;
    private readonly Registry $registry;
    private readonly RegistryAcquire $entry;
    private readonly AcquireSelfWait $selfWait;
    private readonly ?string $holds;
    private readonly float $start;
    private readonly AcquirePolls $polls;
    private CleanupCancel $cancel;
    private ?Guard $guard = null;
    /** Whether the last try of the cleanup queue has finished all its tasks. */
    private bool $hasCaughtUp = true;
    private bool $isUnavailable = false;
    private bool $isSettled = false;

    public function __construct(
        private readonly RetryCluster $cluster,
        private readonly CleanupQueue $cleanup,
        private readonly Terms $terms,
        private readonly ?JobsSchedule $schedule = null,
    ) {
        $this->process = new Process();
        $this->registry = Registry::current();
        $this->entry = new RegistryAcquire($cluster, $terms->claim);
        $this->selfWait = new AcquireSelfWait($cluster, $terms);
        $this->holds = $terms->wait > 0 ? $this->registry->callerHolds->header($cluster) : null;
        $this->start = Clock::now();
        $this->polls = new AcquirePolls($this->start, $this->start + $terms->wait);
        $this->cancel = new CleanupCancel($cluster, $cleanup, $terms);
    }

    /** @throws LocksteadException */
    public function lock(): Lock
    {
        $this->entry->isForLock = true;
        return $this->run(fn (): Lock => $this->toLock($this->obtain()));
    }

    /** @throws LocksteadException */
    public function token(): string
    {
        $this->registry->callerHolds->hasAskedForToken = true;
        return $this->run(function (): string {
            $token = $this->obtain()->string('token');
            ($this->registry->grantsOf($this->terms->name)[$token] ?? null)?->joinBare();
            return $token;
        });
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
            $this->hasCaughtUp = $this->cleanup->catchUp($this->terms->wantedNames());
            $this->completeReleases();
            if ($this->terms->owner !== null) {
                $this->registry->addAcquire($this->entry);
            }
            $result = $take();
            // The grant may have arrived just before a fork.
            $this->process->stopInChild();
            $this->isSettled = true;
            return $result;
        } catch (UnavailableException $error) {
            $this->isUnavailable = true;
            throw $error;
        } finally {
            // The finalizer does this too, so an exception from a signal handler can't skip it.
            $this->unregister();
            unset($givesBack);
        }
    }

    private function completeReleases(): void
    {
        $this->process->stopInChild();
        if ($this->terms->owner !== null) {
            $this->registry->completeReleases($this->cluster, $this->terms->claim, $this->until());
        }
        $this->entry->revoked = [];
    }

    private function until(): float
    {
        return $this->start + $this->terms->wait + $this->cluster->timeout;
    }

    private function toLock(Answer $answer): Lock
    {
        [$terms, $name, $token] = [$this->terms, $this->terms->nameIn($answer), $answer->string('token')];
        $claim = $terms->pool === [] ? $terms->claim : new Claim(null, $name, $terms->sharing);
        $grant = $this->registry->addGrant(new RegistryGrant($this->registry, $this->cluster, $claim, $token));
        $guard = $this->guard = new Guard($this->cluster, $this->cleanup, $grant, $terms, $answer, $this->process);
        $guard->register();
        if (array_key_exists($token, $this->entry->revoked)) {
            $guard->revoke();
        }
        return new Lock($guard, $name, $token, $answer->int('fence'), $terms->sharing, $answer->time('period'));
    }

    /** Returns a grant that is still valid, and whose token this process has not begun to release meanwhile. */
    private function obtain(): Answer
    {
        while (true) {
            $answer = $this->waitForAnswer();
            if ($answer->code === 'already_done') {
                throw $this->alreadyDone($answer);
            }
            $answer->orThrow(isOfPool: $this->terms->pool !== []);
            $isRevoked = array_key_exists($answer->string('token'), $this->entry->revoked);
            if (!$isRevoked && $answer->deadline() > Clock::now()) {
                $this->cancel->clearExcept($answer);
                return $answer;
            }
            if (!$isRevoked && Clock::now() > $this->until()) {
                throw new UnavailableException('The answer came after the TTL was over. Use a longer one.', false);
            }
            $this->cancel->clear();
            $this->cancel = new CleanupCancel($this->cluster, $this->cleanup, $this->terms);
            if ($isRevoked) {
                $this->completeReleases();
            }
        }
    }

    /** Polls with one request id until it has a grant, or a refusal that ends the wait. */
    private function waitForAnswer(): Answer
    {
        $names = $this->terms->wantedNames();
        // This client's own ended hold may be in the way, and its cleanup task can finish once any node answers.
        $mayBlockItself = $this->cleanup->thatMayFree($names) !== [];
        $isFirst = true;
        while (true) {
            $this->polls->beginRequest($isFirst);
            $answer = $this->cancel->ask($this->request());
            $this->cancel->notePlace($answer, $this->polls->isContinued);
            JobsWarnings::passOn($this->cluster->log, $this->terms->name, $answer);
            $asksAgain = $this->polls->goesOn || ($isFirst && $mayBlockItself);
            if ($answer->code !== 'held' || !$asksAgain) {
                return $answer;
            }
            $this->hasCaughtUp = $this->cleanup->catchUp($names, self::BETWEEN_POLLS_SECONDS_MAX);
            $this->polls->pause();
            $isFirst = false;
        }
    }

    private function request(): Request
    {
        [$cluster, $claim, $selfWait, $polls] = [$this->cluster, $this->terms->claim, $this->selfWait, $this->polls];
        $fields = $this->terms->fields() + ['request_id' => $this->cancel->requestId];
        $process = $this->process;
        // A new client learns its cluster only during the call, so each try looks for this process's own holds.
        // The closure must not hold $this: a cycle would keep the call's connections open.
        $body = static function () use ($cluster, $claim, $selfWait, $fields, $polls, $process): array {
            $process->stopInChild();
            $selfWait->check();
            if (Registry::current()->isNested($cluster, $claim)) {
                // Any labels would replace those of the outer guard.
                unset($fields['metadata']);
            }
            return $fields + $polls->fields();
        };
        return new Request(Request::ACQUIRE, $body, $this->until(), holds: $this->holds);
    }

    private function alreadyDone(Answer $done): AlreadyDoneException
    {
        $name = $this->terms->name;
        foreach ($this->schedule?->warnings($done) ?? [] as $warning) {
            $this->cluster->log->warning("\"$name\": $warning");
        }
        [$period, $next] = [$done->time('period'), $done->time('next_period')];
        return new AlreadyDoneException($name, $period, $next, $done->lastSuccess(), $done->pauseReason());
    }

    private function unregister(): void
    {
        if (!$this->isSettled) {
            $this->guard?->unregister();
        }
        if ($this->terms->owner !== null && !$this->process->isInherited()) {
            $until = Clock::now() + min($this->cluster->timeout, self::CLEANUP_SECONDS_MAX);
            $this->registry->removeAcquire($this->entry, $until);
        }
    }

    private function giveBack(): void
    {
        $this->unregister();
        if ($this->isUnavailable) {
            // An outage costs a call one brief try, which the cleanup queue may have used already.
            $this->cancel->clear($this->hasCaughtUp ? INF : 0.0);
        } elseif (!$this->isSettled) {
            $this->cancel->clear();
        }
        FatalErrors::forget($this);
    }
}
