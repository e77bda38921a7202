<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The division of a wait into requests. Only an answer shows that a connection is still alive, so they are short.
 *
 * The first request only reserves a place in the queue. One that waits needs a new connection, which would be most of
 * the cost of a free lock.
 *
 * @internal
 */
final class AcquirePolls
{
    private const SECONDS_MAX = 5.0;
    /** A wait that a node ends at once must not become a busy loop. */
    private const INTERVAL_SECONDS_MIN = 1.0;

    /** Whether the wait goes on if the newest request finds the lock held. */
    public bool $goesOn = false;
    /** Whether a copy of the current request has asked the leader to keep its place. */
    public bool $isContinued = false;
    private float $waitMax = 0.0;
    private float $pauseEnds = 0.0;

    public function __construct(private readonly float $start, private readonly float $end)
    {
    }

    public function beginRequest(bool $isFirst): void
    {
        $this->isContinued = false;
        $this->waitMax = $isFirst ? 0.0 : self::SECONDS_MAX;
    }

    /** @return array<string, int|bool> the fields for a copy that begins now */
    public function fields(): array
    {
        $now = Clock::now();
        $left = max(0.0, $this->end - $now);
        $wait = min($left, $this->waitMax);
        $this->goesOn = $left > $wait;
        $this->pauseEnds = $now + min($wait, self::INTERVAL_SECONDS_MIN);
        $fields = ['wait_ms' => Seconds::toMilliseconds($wait), 'queued_ms' => (int) (($now - $this->start) * 1000)];
        if ($this->goesOn) {
            $this->isContinued = $fields['continued'] = true;
        }
        return $fields;
    }

    /** Returns at once, unless the node has ended the last wait early. */
    public function pause(): void
    {
        usleep(max(0, (int) (($this->pauseEnds - Clock::now()) * 1e6)));
    }
}
