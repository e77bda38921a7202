<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * A lock that this program holds. Call renew() between the steps of your work, and release() at the end.
 *
 * A lock that is forgotten is released, also by exit() and after a fatal error.
 */
class Lock
{
    /** @var non-empty-list<string> all locks of this hold, in the order given: `name`, then those of `also` */
    public readonly array $names;

    private readonly Hold $hold;

    /** @internal */
    public function __construct(
        Cluster $cluster,
        public readonly string $name,
        /** The secret that proves that the lock is yours. */
        public readonly string $token,
        /** Send this number with every write, so that what you write to can refuse a lower one than it has seen. */
        public readonly int $fence,
        float $ttl,
        float $deadline,
        private readonly Sharing $sharing = new Sharing(),
    ) {
        $this->names = $sharing->names($name);
        $this->hold = new Hold($cluster, $name, $token, $ttl, $deadline);
    }

    public function isHeld(): bool
    {
        return $this->validFor() > 0;
    }

    /** For how many seconds the lock is surely yours if you don't renew it. */
    public function validFor(): float
    {
        return $this->hold->validFor();
    }

    /**
     * Why the lock was lost.
     *
     * @return 'expired'|'not_holder'|'wrong_cluster'|null `expired` if no renewal succeeded in time; `not_holder` if
     *     the cluster says that it was broken, or released by somebody else; `wrong_cluster` if an endpoint leads to
     *     another cluster; null while the lock is held, after its release, and in a forked child
     */
    public function lostReason(): ?string
    {
        return $this->hold->lostReason();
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
        $this->hold->renew();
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
     * If this throws, the work may be done again before. A shared lock or a semaphore can't be kept: that is an
     * InvalidArgumentException, and the lock stays held.
     *
     * @throws NotHolderException   if the lock was lost
     * @throws RefusedException     if the cluster grants no lock for so long; it is kept for as long as it allows
     * @throws UnavailableException if no node could answer
     */
    public function keep(float $seconds): void
    {
        if ($seconds > 0) {
            $this->sharing->requireExclusive('keep');
        }
        $this->hold->keep($seconds);
    }

    public function __destruct()
    {
        // A mock has no hold.
        if (isset($this->hold)) {
            $this->hold->abandon();
        }
    }
}
