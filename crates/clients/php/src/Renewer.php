<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The renewals of one lock. A failed renewal is retried here, in a RetryLoop that runs until the lock's deadline.
 *
 * PHP can't work in the background, so a lock is renewed only when the program calls Lock::renew().
 *
 * @internal
 */
final class Renewer
{
    private const DEFAULT_TTL_MS = 30_000;

    /** Until when the lock is surely held. */
    public float $deadline = 0.0;
    /** In seconds. */
    public float $ttl = 0.0;

    /** What the renewals ask for. The lock's own TTL may be that of another guard with the same owner. */
    private readonly int $ownTtlMs;
    /** Whether the cluster has lowered its longest TTL since the grant. */
    private bool $isTtlRefused = false;

    public function __construct(
        private readonly RetryCluster $cluster,
        private readonly string $name,
        private readonly string $token,
        int $ttlMs,
        Answer $grant,
    ) {
        $this->ownTtlMs = $ttlMs > 0 ? $ttlMs : self::DEFAULT_TTL_MS;
        $this->extend($grant);
    }

    /** @throws LocksteadException if the lock is lost */
    public function renew(): void
    {
        $answer = $this->ask($this->isTtlRefused ? [] : ['ttl_ms' => $this->ownTtlMs]);
        if ($answer->code === 'invalid_ttl' && !$this->isTtlRefused) {
            $this->isTtlRefused = true;
            $answer = $this->ask();
        }
        $this->extend($answer->orThrow());
        $this->cluster->hasWarnedOfRenewals = false;
    }

    /**
     * Sends a renewal, and retries it until a node answers, or until the deadline.
     *
     * @param array<string, int|bool|null> $terms
     */
    public function ask(array $terms = []): Answer
    {
        $body = ['name' => $this->name, 'token' => $this->token] + $terms;
        return (new RetryLoop($this->cluster, $this->untilDeadline(Request::RENEW, $body)))->run();
    }

    /** @param array<string, mixed> $body */
    public function untilDeadline(string $path, array $body): Request
    {
        return new Request($path, $body, $this->deadline, min(1.0, $this->ttl / 8), isOfGuard: true);
    }

    private function extend(Answer $answer): void
    {
        $this->deadline = $answer->deadline();
        $this->ttl = min($answer->int('ttl_ms'), $this->ownTtlMs) / 1000;
    }
}
