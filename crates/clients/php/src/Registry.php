<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The tokens that this process holds by Lock objects, and its acquires and releases in flight, across all clients.
 *
 * Calls block, so they overlap only if a signal handler, a destructor or a logger uses a client in the middle of
 * another call, or if a logger suspends a fiber. The interrupted call can't go on meanwhile, so nothing here waits or
 * takes a mutex. Instead, each step leaves a state on which an interrupting call can act.
 *
 * @internal
 */
final class Registry
{
    private static ?self $current = null;

    public readonly RegistryCallerHolds $callerHolds;

    /** @var array<array-key, array<array-key, RegistryGrant>> by each of their names, and then by token */
    private array $grants = [];
    /** @var array<int, RegistryAcquire> those with an owner, by object id */
    private array $acquires = [];
    /** @var array<int, RegistryRelease> by object id */
    private array $releases = [];

    private function __construct(private readonly int|false $process)
    {
        $this->callerHolds = new RegistryCallerHolds();
    }

    /** A forked child begins with an empty one. */
    public static function current(): self
    {
        $process = getmypid();
        if (self::$current === null || self::$current->process !== $process) {
            self::$current = new self($process);
        }
        return self::$current;
    }

    /** @return array<array-key, RegistryGrant> by token */
    public function grantsOf(string $name): array
    {
        return $this->grants[$name] ?? [];
    }

    /** Returns the grant of this token that is known already, or else the new one. */
    public function addGrant(RegistryGrant $new): RegistryGrant
    {
        $grant = $this->grants[$new->claim->names[0]][$new->token] ??= $new;
        foreach ($grant->claim->names as $name) {
            $this->grants[$name][$grant->token] = $grant;
        }
        return $grant;
    }

    /** Forgets a grant, unless it has a guard or may get one. */
    public function prune(RegistryGrant $grant): void
    {
        foreach ($this->isAcquiring($grant) ? [] : $grant->claim->names as $name) {
            // No function is called between the check and the removal, so no signal handler can add a guard there.
            if ($grant->guards === [] && ($this->grants[$name][$grant->token] ?? null) === $grant) {
                unset($this->grants[$name][$grant->token]);
            }
            if (($this->grants[$name] ?? null) === []) {
                unset($this->grants[$name]);
            }
        }
    }

    /** Whether a guard holds the token that this cluster would give for this claim. */
    public function isNested(RetryCluster $cluster, Claim $claim): bool
    {
        foreach ($this->grantsOf($claim->names[0]) as $grant) {
            if ($claim->sharesTokenWith($grant->claim) && $cluster->isSame($grant->cluster) && $grant->isHeld()) {
                return true;
            }
        }
        return false;
    }

    public function addAcquire(RegistryAcquire $acquire): void
    {
        $this->acquires[spl_object_id($acquire)] = $acquire;
    }

    /** Also sends the releases that were put off for this acquire. It may be called twice. */
    public function removeAcquire(RegistryAcquire $acquire, float $until): void
    {
        unset($this->acquires[spl_object_id($acquire)]);
        foreach ($this->grantsOf($acquire->claim->names[0]) as $grant) {
            $grant->resumeRelease($until);
        }
    }

    /** Whether an acquire for a Lock may have been answered with this grant's token. */
    public function isAcquiring(RegistryGrant $grant): bool
    {
        foreach ($this->acquires as $acquire) {
            $sharesToken = $acquire->claim->sharesTokenWith($grant->claim);
            if ($acquire->isForLock && $sharesToken && !$acquire->cluster->isOther($grant->cluster)) {
                return true;
            }
        }
        return false;
    }

    public function addRelease(RegistryRelease $release): void
    {
        $this->releases[spl_object_id($release)] = $release;
    }

    public function removeRelease(RegistryRelease $release): void
    {
        unset($this->releases[spl_object_id($release)]);
    }

    /**
     * Completes the interrupted releases of these locks, so that an acquire gets no token that is about to be freed.
     *
     * @throws LocksteadException
     */
    public function completeReleases(RetryCluster $cluster, Claim $claim, float $until): void
    {
        do {
            $releases = $this->releases;
            foreach ($releases as $release) {
                if (in_array($release->name, $claim->names, true) && !$cluster->isOther($release->cluster)) {
                    $release->complete($until);
                }
            }
        } while ($releases !== $this->releases);
    }

    /** The cluster may have granted this token to an acquire in flight, just before its release. */
    public function revokeForAcquires(string $token): void
    {
        foreach ($this->acquires as $acquire) {
            $acquire->revoked[$token] = true;
        }
    }

    /** Tells the guards of a token, and the acquires that may bring it, that it is gone. */
    public function revoke(string $name, string $token, ?LocksteadException $cause = null): void
    {
        $this->revokeForAcquires($token);
        $grant = $this->grantsOf($name)[$token] ?? null;
        foreach ($grant === null ? [] : $grant->guards as $guard) {
            $guard->revoke($cause);
        }
    }
}
