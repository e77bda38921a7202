<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The failures of one call: the latest at each address, and whether they leave any hope.
 *
 * @internal
 */
final class RetryFailures
{
    /** @var array<string, Failure> by URL */
    private array $latest = [];
    /** Since when all given endpoints answer as strangers. */
    private float $strangersSince = INF;

    public function __construct(private readonly RetryCluster $cluster)
    {
    }

    public function add(TransportEndpoint $node, Failure $failure): void
    {
        $this->latest[$node->url] = $failure;
        $areStrangers = $this->isEverywhere(static fn (Failure $failure): bool => $failure->isStranger);
        $this->strangersSince = $areStrangers ? min($this->strangersSince, Clock::now()) : INF;
    }

    /** Whether the endpoints or the caller's clock are so clearly wrong that even a long wait should end. */
    public function areHopeless(): bool
    {
        return $this->isEverywhere(static fn (Failure $failure): bool => $failure->isPermanent)
            || $this->isClockAhead()
            || ($this->cluster->id === null && Clock::now() - $this->strangersSince >= $this->cluster->timeout);
    }

    public function at(TransportEndpoint $node): ?Failure
    {
        return $this->latest[$node->url] ?? null;
    }

    public function toException(bool $maybeDone): UnavailableException|RefusedException
    {
        if ($this->isClockAhead()) {
            return new RefusedException($this->latest[$this->cluster->nodes->givenUrls()[0]]->message, 'clock_ahead');
        }
        $lines = [];
        foreach ($this->latest as $url => $failure) {
            $lines[] = "$url: {$failure->message}";
        }
        $message = 'No node could answer: ' . implode('; ', $lines);
        return new UnavailableException($message, $maybeDone, $this->strangersSince < INF);
    }

    private function isClockAhead(): bool
    {
        return $this->isEverywhere(static fn (Failure $failure): bool => $failure->isClockAhead);
    }

    /** @param callable(Failure): bool $test */
    private function isEverywhere(callable $test): bool
    {
        $urls = $this->cluster->nodes->givenUrls();
        return count(array_filter(array_intersect_key($this->latest, array_flip($urls)), $test)) === count($urls);
    }
}
