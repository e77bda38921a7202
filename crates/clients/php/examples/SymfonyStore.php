<?php

declare(strict_types=1);

namespace App\Lock;

use Lockstead\Client;
use Lockstead\HeldException;
use Lockstead\NotHolderException;
use Symfony\Component\Lock\Exception\LockConflictedException;
use Symfony\Component\Lock\Key;
use Symfony\Component\Lock\PersistingStoreInterface;

/**
 * Lets Symfony's lock component take its locks from Lockstead: `new LockFactory(new SymfonyStore($client))`.
 */
final class SymfonyStore implements PersistingStoreInterface
{
    /** @param float $ttl in seconds; a lock that was made with a shorter one keeps this */
    public function __construct(private readonly Client $client, private readonly float $ttl = 30)
    {
    }

    public function save(Key $key): void
    {
        $owner = $key->hasState(self::class) ? $key->getState(self::class)['owner'] : bin2hex(random_bytes(16));
        $asked = microtime(true);
        try {
            $token = $this->client->acquireAs((string) $key, $owner, $this->ttl);
        } catch (HeldException $held) {
            throw new LockConflictedException($held->getMessage(), 0, $held);
        }
        // Only a try that succeeds starts the lifetime: Symfony waits by calling this again and again.
        $key->reduceLifetime($asked + $this->ttl - microtime(true));
        $key->setState(self::class, ['owner' => $owner, 'token' => $token]);
    }

    public function putOffExpiration(Key $key, float $ttl): void
    {
        if (!$key->hasState(self::class)) {
            throw new LockConflictedException("The lock \"$key\" was never acquired");
        }
        $key->reduceLifetime($ttl);
        try {
            $this->client->renew((string) $key, $key->getState(self::class)['token'], $ttl);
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
}
