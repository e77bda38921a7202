<?php

declare(strict_types=1);

namespace App\Lock;

use Lockstead\Client;
use Lockstead\HeldException;
use Lockstead\NotHolderException;
use ReflectionProperty;
use Symfony\Component\Lock\Exception\LockConflictedException;
use Symfony\Component\Lock\Key;
use Symfony\Component\Lock\Lock;
use Symfony\Component\Lock\PersistingStoreInterface;

/**
 * Lets Symfony's lock component take its locks from Lockstead: `new LockFactory(new SymfonyStore($client))`.
 *
 * acquireRead() takes an exclusive lock, because Symfony expects to upgrade and downgrade read locks, which Lockstead
 * can't do. A lock lasts for the TTL of createLock(), or else for the store's.
 */
final class SymfonyStore implements PersistingStoreInterface
{
    /** The cluster grants no lock for less. */
    private const TTL_MIN = 0.1;

    /** @param float $ttl in seconds, for a lock that was made without one; the default is that of Symfony's stores */
    public function __construct(private readonly Client $client, private readonly float $ttl = 300)
    {
    }

    public function save(Key $key): void
    {
        $owner = $key->hasState(self::class) ? $key->getState(self::class)['owner'] : bin2hex(random_bytes(16));
        [$asked, $ttl] = [microtime(true), self::ttlOfCaller() ?? $this->ttl];
        try {
            $token = $this->client->acquireAs((string) $key, $owner, max($ttl, self::TTL_MIN));
        } catch (HeldException $held) {
            throw new LockConflictedException($held->getMessage(), 0, $held);
        }
        // Only a try that succeeds starts the lifetime: Symfony waits by calling this again and again.
        $key->reduceLifetime($asked + $ttl - microtime(true));
        $key->setState(self::class, ['owner' => $owner, 'token' => $token]);
    }

    /** A renewal never shortens a lock: if it has more time left than `$ttl`, others still wait for that time. */
    public function putOffExpiration(Key $key, float $ttl): void
    {
        if (!$key->hasState(self::class)) {
            throw new LockConflictedException("The lock \"$key\" was never acquired");
        }
        $key->reduceLifetime($ttl);
        try {
            $this->client->renew((string) $key, $key->getState(self::class)['token'], max($ttl, self::TTL_MIN));
        } catch (NotHolderException $lost) {
            throw new LockConflictedException($lost->getMessage(), 0, $lost);
        }
    }

    public function delete(Key $key): void
    {
        if (!$key->hasState(self::class)) {
            return;
        }
        try {
            $this->client->release((string) $key, $key->getState(self::class)['token']);
        } catch (NotHolderException) {
            // It was over before.
        }
    }

    public function exists(Key $key): bool
    {
        if (!$key->hasState(self::class)) {
            return false;
        }
        foreach ($this->client->get((string) $key)['holders'] ?? [] as $holder) {
            // A holder whose lock was broken is still listed during its cooldown.
            if ($holder['owner'] === $key->getState(self::class)['owner'] && $holder['cooldown'] === null) {
                return true;
            }
        }
        return false;
    }

    /**
     * The TTL of the Symfony lock that calls save(), if it has one. Symfony passes it only afterwards, to
     * putOffExpiration(). That is too late for a TTL below the store's, because a renewal never shortens a lock.
     */
    private static function ttlOfCaller(): ?float
    {
        foreach (debug_backtrace(DEBUG_BACKTRACE_PROVIDE_OBJECT | DEBUG_BACKTRACE_IGNORE_ARGS) as $frame) {
            $caller = $frame['object'] ?? null;
            if ($caller instanceof Lock && property_exists($caller, 'ttl')) {
                return (new ReflectionProperty($caller, 'ttl'))->getValue($caller) ?: null;
            }
        }
        return null;
    }
}
