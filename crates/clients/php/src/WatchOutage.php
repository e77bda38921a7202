<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The events `disconnected` and `reconnected` of one watch.
 *
 * @internal
 */
final class WatchOutage
{
    /** @var array<string, string> what each endpoint that was tried in vain since the last block has said, by URL */
    private array $seen = [];
    private bool $isReported = false;

    /** @param string $id that of the last event */
    public function __construct(private readonly int $endpoints, private string $id)
    {
    }

    /** Notes a try that has delivered no block. Returns `disconnected` once that is true of every endpoint. */
    public function afterFailure(TransportEndpoint $node, Failure $failure): ?Event
    {
        $this->seen[$node->url] = "{$node->url}: {$failure->message}";
        if ($this->isReported || count($this->seen) < $this->endpoints) {
            return null;
        }
        $this->isReported = true;
        return new Event('disconnected', $this->id, message: 'No node could answer: ' . implode('; ', $this->seen));
    }

    /** Notes a whole block and its event, if it has one. Returns `reconnected` if the block ends an outage. */
    public function afterBlock(?Event $event): ?Event
    {
        $reconnected = $this->isReported ? new Event('reconnected', $this->id) : null;
        [$this->seen, $this->isReported, $this->id] = [[], false, $event->id ?? $this->id];
        return $reconnected;
    }
}
