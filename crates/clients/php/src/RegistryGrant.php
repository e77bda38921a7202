<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * A token and its guards in this process. Acquires with the same owner get the same token, so there may be several
 * guards, and only the last one releases the lock.
 *
 * @internal
 */
final class RegistryGrant
{
    /** @var array<int, RegistryGuard> by object id; some may have expired, or be in the middle of their end */
    public array $guards = [];
    private float $keptUntil = -INF;
    /** Whether the last guard has ended while an acquire that may bring this token was in flight. */
    private bool $isReleasePutOff = false;
    /** The latest deadline of a guard that has released. After it, another program may have the token. */
    private float $deadline = -INF;

    public function __construct(
        private readonly Registry $registry,
        public readonly RetryCluster $cluster,
        public readonly Claim $claim,
        public readonly string $token,
    ) {
    }

    public function add(RegistryGuard $guard): void
    {
        $this->guards[spl_object_id($guard)] = $guard;
    }

    public function remove(RegistryGuard $guard): void
    {
        unset($this->guards[spl_object_id($guard)]);
        $this->registry->prune($this);
    }

    /** Whether any guard still holds. */
    public function isHeld(): bool
    {
        // A signal handler may add a guard and end another one during the loop.
        do {
            $guards = $this->guards;
            foreach ($guards as $guard) {
                if ($guard->validFor() > 0) {
                    return true;
                }
            }
        } while ($guards !== $this->guards);
        return false;
    }

    /** Until then, no guard releases the lock. */
    public function keepUntil(float $end): void
    {
        $this->keptUntil = max($this->keptUntil, $end);
    }

    /**
     * Frees the lock, unless it is still needed. If an acquire in flight may need it, the release is put off.
     *
     * @throws LocksteadException
     */
    public function release(RetryCluster $cluster, string $name, float $until, float $deadline): void
    {
        $this->deadline = max($this->deadline, $deadline);
        (new RegistryRelease($cluster, $name, $this->token, $this->prepareRelease(...)))->send($until);
    }

    /** Drops a release that was put off, because a caller without a guard gets the token. */
    public function joinBare(): void
    {
        $this->isReleasePutOff = false;
    }

    /** Tries a release again that was put off. */
    public function resumeRelease(float $until): void
    {
        try {
            if ($this->isReleasePutOff && Clock::now() < $this->deadline) {
                // A signal handler may get the bare token before the release is in the registry.
                $prepare = fn (): bool => $this->isReleasePutOff && $this->prepareRelease();
                (new RegistryRelease($this->cluster, $this->claim->names[0], $this->token, $prepare))->send($until);
            }
        } catch (LocksteadException) {
            // The guard has ended, so there is nobody to tell. The TTL ends the lock.
        }
        $this->isReleasePutOff = $this->isReleasePutOff && $this->registry->isAcquiring($this);
        $this->registry->prune($this);
    }

    private function prepareRelease(): bool
    {
        if ($this->isHeld() || $this->keptUntil - Clock::now() >= Request::TTL_SECONDS_MIN) {
            return false;
        }
        if ($this->registry->isAcquiring($this)) {
            $this->isReleasePutOff = true;
            return false;
        }
        return true;
    }
}
