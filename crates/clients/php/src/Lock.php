<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * A lock that this program holds. Call renew() between the steps of your work, and release() at the end.
 *
 * A lock that is forgotten is released, also by exit().
 */
class Lock
{
    /** A lock can't be held for less. */
    private const KEPT_SECONDS_MIN = 0.1;

    private readonly int|false $process;
    private readonly float $granted;
    private bool $isReleased = false;

    /** @internal */
    public function __construct(
        private readonly Cluster $cluster,
        public readonly string $name,
        /** The secret that proves that the lock is yours. */
        public readonly string $token,
        /** Send this number with every write, so that what you write to can refuse a lower one than it has seen. */
        public readonly int $fence,
        private float $ttl,
        private float $deadline,
    ) {
        $this->process = getmypid();
        $this->granted = Cluster::now();
    }

    public function isHeld(): bool
    {
        return $this->validFor() > 0;
    }

    /** For how many seconds the lock is surely yours if you don't renew it. */
    public function validFor(): float
    {
        // A forked child has the object, but not the lock.
        return getmypid() === $this->process ? max(0.0, $this->deadline - Cluster::now()) : 0.0;
    }

    /**
     * Renews the lock if more than a quarter of its TTL is over; else it does nothing, so call it as often as you like.
     *
     * When it returns, the lock is yours for at least 3/4 of the TTL: end the next step within that time. If no node
     * answers, it goes on trying until the lock is lost.
     *
     * @throws NotHolderException if the lock is lost
     */
    public function renew(): void
    {
        $this->requireHeld();
        if ($this->validFor() > $this->ttl * 3 / 4) {
            return;
        }
        $reason = null;
        try {
            [$answer, $this->deadline] = $this->askToRenew($this->deadline);
            $this->ttl = $answer['ttl_ms'] / 1000;
        } catch (LocksteadException $reason) {
            $this->deadline = 0;
        }
        $this->requireHeld($reason);
    }

    /**
     * Frees the lock. A second call does nothing.
     *
     * @throws NotHolderException   if the lock was lost before: your work may have overlapped with somebody else's
     * @throws UnavailableException if no node could answer; the lock is free when its TTL is over
     */
    public function release(): void
    {
        $this->keep(0);
    }

    /**
     * Instead of a release: nobody gets the lock until so many seconds after you got it.
     *
     * If this throws, the work may be done again before.
     *
     * @throws NotHolderException   if the lock was lost
     * @throws RefusedException     if the cluster grants no lock for so long
     * @throws UnavailableException if no node could answer
     */
    public function keep(float $seconds): void
    {
        if ($this->isReleased) {
            return;
        }
        $this->requireHeld();
        $this->isReleased = true;
        [$deadline, $this->deadline] = [$this->deadline, 0];
        $left = $this->granted + $seconds - Cluster::now();
        if ($left < self::KEPT_SECONDS_MIN) {
            $this->cluster->ask('/v1/locks/release', ['name' => $this->name, 'token' => $this->token]);
        } else {
            $this->askToRenew($deadline, ['ttl_ms' => (int) round($left * 1000), 'done' => true]);
        }
    }

    public function __destruct()
    {
        if ($this->isHeld()) {
            try {
                $this->release();
            } catch (LocksteadException) {
                // Its TTL ends it.
            }
        }
    }

    /**
     * Tries until a node answers, or until the deadline.
     *
     * @param array<string, int|bool> $terms
     *
     * @return array{array{ttl_ms: int}, float} the answer, and the new deadline
     */
    private function askToRenew(float $deadline, array $terms = []): array
    {
        $body = ['name' => $this->name, 'token' => $this->token] + $terms;
        $patience = min(1.0, $this->ttl / 8);
        /** @var array{array{ttl_ms: int}, float} */
        return $this->cluster->ask('/v1/locks/renew', $body, until: $deadline, patience: $patience, end: $deadline);
    }

    private function requireHeld(?LocksteadException $reason = null): void
    {
        if (!$this->isHeld()) {
            $why = $reason?->getMessage() ?? 'it has expired, was broken, or belongs to another process';
            throw new NotHolderException("The lock \"{$this->name}\" is not held any more: $why", previous: $reason);
        }
    }
}
