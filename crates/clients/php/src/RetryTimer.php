<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The timing of the tries of one call: when the next one begins, and where.
 *
 * The addresses are tried in rounds, with a growing pause between them. The next address has its turn when a try has
 * failed, or has been silent for the hedge delay. A slow try stays open, because slow is not dead.
 *
 * @internal
 */
final class RetryTimer
{
    /**
     * How many more tries eager hedging may keep open. After them the hedge delay doubles, so that a late answer still
     * finds its try open.
     */
    private const EAGER_TRIES = 4;

    /** @var list<TransportEndpoint> the addresses that have not had their turn in this round */
    private array $round;
    /** @var array<string, float> until when each overloaded address is left alone, by URL */
    private array $restEnds = [];
    private float $pause = 0.05;
    private float $pauseEnds = 0.0;
    private float $hedgeAt = 0.0;

    /** @param bool $hedgesEagerly send more copies to the only endpoint, because each may lead to a dead host */
    public function __construct(
        private readonly RetryNodes $nodes,
        private readonly float $hedgeDelay,
        private readonly bool $hedgesEagerly,
    ) {
        $this->round = $nodes->inOrder();
    }

    /** How many tries may be open. */
    public function room(): int
    {
        return count($this->nodes->inOrder()) + 2 + ($this->hedgesEagerly ? self::EAGER_TRIES : 0);
    }

    /** When next() may have an address again. */
    public function dueAt(): float
    {
        return max($this->pauseEnds, $this->hedgeAt);
    }

    /**
     * The address for a try that begins now, if one is due.
     *
     * @param array<int, TransportExchange> $open the tries that are open, oldest first
     */
    public function next(array $open): ?TransportEndpoint
    {
        $now = Clock::now();
        $this->restEnds = array_filter($this->restEnds, static fn (float $end): bool => $end > $now);
        while ($now >= $this->dueAt()) {
            $node = array_shift($this->round);
            if ($node === null) {
                $this->round = $this->nodes->inOrder();
                $pause = min($this->pause, $this->hedgeDelay) * random_int(500, 1000) / 1000;
                $this->pauseEnds = min([$now + $pause, ...array_values($this->restEnds)]);
                $this->pause = min($this->pause * 2, 1.0);
                continue;
            }
            if (array_key_exists($node->url, $this->restEnds)) {
                continue;
            }
            $isThere = static fn (TransportExchange $try): bool => $try->node->url === $node->url;
            $there = array_values(array_filter($open, $isThere));
            $copies = count($there);
            if ($copies > 0 && $now < $there[$copies - 1]->sent + $this->delay($copies - 1)) {
                continue;
            }
            // The other addresses wait neither for an unproven hint, nor for a second try at a silent address.
            if ($copies === 0 && $this->nodes->isTrusted($node)) {
                $this->began(count($open));
            }
            return $node;
        }
        return null;
    }

    /** Notes a try that the next one waits for, and how many others are open beside it. */
    public function began(int $others): void
    {
        $this->hedgeAt = Clock::now() + $this->delay($others);
    }

    public function failed(): void
    {
        $this->hedgeAt = 0.0;
    }

    /** Leaves an overloaded address alone for 1 to 1.5 times the pause that it asks for. */
    public function rest(TransportEndpoint $node, float $seconds): void
    {
        $rest = min($seconds, Request::TRY_TIMEOUT_SECONDS) * random_int(1000, 1500) / 1000;
        $this->restEnds[$node->url] = Clock::now() + $rest;
    }

    private function delay(int $others): float
    {
        $doublings = $this->hedgesEagerly ? (int) ($others > self::EAGER_TRIES) : $others;
        return min($this->hedgeDelay * 2 ** $doublings, Request::TRY_TIMEOUT_SECONDS);
    }
}
