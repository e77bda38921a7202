<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The watch over a request that waits for a lock. A poll is given up when its answer is late. The silence of a long
 * wait at an older cluster says nothing, so its node is probed with /livez.
 *
 * @internal
 */
final class WaitWatch
{
    private const INTERVAL_SECONDS = 1.0;

    private ?Exchange $probe = null;
    private float $aliveAt;

    /** @param float $patience how many seconds a probe may take, or a poll beyond its wait */
    public function __construct(
        public readonly Exchange $waiting,
        private readonly Transport $transport,
        private readonly float $patience,
    ) {
        $this->aliveAt = $waiting->sent;
    }

    /** When check() has something to do, unless an answer comes before. */
    public function dueAt(): float
    {
        if ($this->isPoll()) {
            return $this->lateAt();
        }
        return $this->probe === null ? $this->aliveAt + self::INTERVAL_SECONDS : $this->probe->sent + $this->patience;
    }

    /** Probes if it is time. Returns a trouble if the wait should go on at another node. */
    public function check(): ?Trouble
    {
        $now = Clock::now();
        if ($now >= $this->lateAt()) {
            return new Trouble(sprintf('no answer for %.1f s', $now - $this->waiting->sent));
        }
        $probe = $this->probe;
        if ($probe === null) {
            if ($now >= $this->dueAt()) {
                $this->probe = new Exchange($this->waiting->node, Exchange::LIVEZ, null, null, $this->waiting->key);
                $this->transport->start($this->probe);
            }
            return null;
        }
        if (!$probe->isOver && $now < $this->dueAt()) {
            return null;
        }
        $this->close();
        $this->aliveAt = $now;
        $why = $probe->trouble->message ?? sprintf('no answer for %.1f s', $now - $probe->sent);
        // Any HTTP answer shows life.
        return $probe->status === 0 ? new Trouble("it stopped answering during the wait: $why") : null;
    }

    public function close(): void
    {
        if ($this->probe !== null) {
            $this->transport->cancel($this->probe);
            $this->probe = null;
        }
    }

    private function isPoll(): bool
    {
        return $this->waiting->wait <= Polls::SECONDS_MAX;
    }

    private function lateAt(): float
    {
        $grace = $this->isPoll() ? $this->patience : Schedule::PATIENCE_SECONDS_MAX;
        return $this->waiting->sent + $this->waiting->wait + $grace;
    }
}
