<?php

declare(strict_types=1);

namespace Lockstead;

use InvalidArgumentException;

/**
 * The addresses of a cluster, in the order in which to ask them.
 *
 * The leader's address is only a hint. From here it may lead nowhere, or to another cluster. Unless it is one of the
 * given endpoints, it is a last resort, and is unproven until it has answered /livez with our cluster's id.
 *
 * @internal
 */
final class RetryNodes
{
    /** How long an address that failed isn't preferred again, even if other nodes name it as the leader. */
    private const AVOID_SECONDS = 5.0;

    public readonly bool $isSecure;
    /** @var array<string, TransportEndpoint> by URL; the next one to ask comes first */
    private array $given = [];
    private ?TransportEndpoint $hint = null;
    private bool $isHintProven = false;
    /** @var array<string, float> */
    private array $failedAt = [];
    /** @var array<string, float> */
    private array $roundTrips = [];

    /** @param non-empty-list<TransportEndpoint> $endpoints */
    public function __construct(array $endpoints, private readonly bool $hasOwnCa)
    {
        $this->isSecure = $endpoints[0]->isSecure;
        foreach ($endpoints as $node) {
            if ($node->isSecure !== $this->isSecure) {
                throw new InvalidArgumentException('The endpoints must be all https or all http');
            }
            $this->given[$node->url] = $node;
        }
    }

    /** @return list<TransportEndpoint> */
    public function inOrder(): array
    {
        $given = array_values($this->given);
        if ($this->hint === null) {
            return $given;
        }
        // A hint that works goes before the endpoints that have just failed.
        $failed = $this->isHintProven ? array_filter($given, $this->hasJustFailed(...)) : [];
        return [...array_diff_key($given, $failed), $this->hint, ...$failed];
    }

    /** @return list<string> */
    public function givenUrls(): array
    {
        return array_keys($this->given);
    }

    public function isGiven(TransportEndpoint $node): bool
    {
        return array_key_exists($node->url, $this->given);
    }

    /** Whether secrets may be sent there. */
    public function isTrusted(TransportEndpoint $node): bool
    {
        return $this->isGiven($node) || ($this->isHintProven && $node->url === $this->hint?->url);
    }

    /** In seconds; 0 if it is unknown. */
    public function roundTrip(TransportEndpoint $node): float
    {
        return $this->roundTrips[$node->url] ?? 0.0;
    }

    /** For how many seconds a caller waits for a cleanup task. */
    public function briefSeconds(): float
    {
        $roundTrip = max([0.0, ...array_map($this->roundTrip(...), $this->inOrder())]);
        return min(0.5 + 4 * $roundTrip, Request::TRY_TIMEOUT_SECONDS);
    }

    /**
     * Notes an answer of our cluster.
     *
     * @param float|null $roundTrip null for a request that has waited
     */
    public function answered(TransportEndpoint $node, ?float $roundTrip, ?TransportEndpoint $leader): void
    {
        unset($this->failedAt[$node->url]);
        $this->roundTrips[$node->url] = $roundTrip ?? $this->roundTrip($node);
        if ($this->isGiven($node)) {
            $this->given = [$node->url => $node] + $this->given;
        } elseif ($node->url === $this->hint?->url) {
            $this->isHintProven = true;
        }
        if ($leader !== null) {
            $this->follow($leader);
        }
    }

    public function failed(TransportEndpoint $node): void
    {
        if ($this->isGiven($node)) {
            $this->failedAt[$node->url] = Clock::now();
            unset($this->given[$node->url]);
            $this->given[$node->url] = $node;
        } elseif ($node->url === $this->hint?->url) {
            $this->isHintProven = false;
        }
    }

    private function follow(TransportEndpoint $leader): void
    {
        if ($this->isGiven($leader)) {
            if (!$this->hasJustFailed($leader)) {
                $this->given = [$leader->url => $leader] + $this->given;
            }
            return;
        }
        // Whoever asks for https must not be led away from it. And only an own CA vouches for any node: everybody
        // gets a certificate from the others.
        $mayFollow = $leader->isSecure === $this->isSecure && (!$this->isSecure || $this->hasOwnCa);
        if ($mayFollow && $leader->url !== $this->hint?->url) {
            [$this->isHintProven, $this->hint] = [false, $leader];
        }
    }

    private function hasJustFailed(TransportEndpoint $node): bool
    {
        return Clock::now() - ($this->failedAt[$node->url] ?? -INF) <= self::AVOID_SECONDS;
    }
}
