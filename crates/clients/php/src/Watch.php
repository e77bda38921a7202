<?php

declare(strict_types=1);

namespace Lockstead;

use Generator;

/**
 * The connections of one watch, one after the other. Each resumes where the one before it stopped.
 *
 * Nothing is read while the caller deals with an event, so a slow caller needs no more memory than a fast one.
 *
 * @internal
 */
final class Watch
{
    /** A node sends something every 5 s. */
    private const SILENCE_SECONDS_MAX = 15.0;
    /** The pause between two rounds through the endpoints doubles from the first to the second. */
    private const PAUSE_SECONDS_MIN = 0.05;
    private const PAUSE_SECONDS_MAX = 1.0;
    /** A stream that lasts so long ends an outage. A shorter one may be from a node that closes at once. */
    private const STABLE_SECONDS = 1.0;

    private readonly string $path;
    private readonly RetryFailures $failures;
    /** Null unless the caller wants to hear of outages. */
    private readonly ?WatchOutage $outage;
    private bool $hasOpened = false;
    /** Whether the latest try has delivered a whole block. */
    private bool $hasDelivered = false;
    private bool $hasWarned = false;
    private float $pause = self::PAUSE_SECONDS_MIN;
    /** @var array<string, true> the URLs whose latest answer is `not_found`, as with a wrong path */
    private array $wrongPaths = [];
    /** @var list<TransportKey> */
    private array $refusedKeys = [];

    /**
     * @param 'name'|'prefix' $field
     *
     * @throws RefusedException
     */
    public function __construct(
        private readonly RetryCluster $cluster,
        string $field,
        string $value,
        bool $renewals,
        bool $outages,
        private ?string $after,
    ) {
        if (preg_match('//u', $value) !== 1) {
            throw new RefusedException("The $field must be UTF-8", "invalid_$field");
        }
        $this->path = "/v1/locks/watch?$field=" . rawurlencode($value) . ($renewals ? '&renewals=true' : '');
        $this->failures = new RetryFailures($cluster);
        $this->outage = $outages ? new WatchOutage(count($cluster->nodes->givenUrls()), $after ?? '') : null;
    }

    /**
     * @return Generator<int, Event> ends only by an exception
     *
     * @throws LocksteadException
     */
    public function events(): Generator
    {
        $process = new Process();
        foreach ($this->followAll($process) as $event) {
            $process->stopInChild();
            yield $event;
        }
    }

    /** @return Generator<int, Event> */
    private function followAll(Process $process): Generator
    {
        $until = Clock::now() + $this->cluster->timeout;
        $nodes = array_filter($this->cluster->nodes->inOrder(), $this->cluster->nodes->isGiven(...));
        // So that watchers spread over the nodes.
        shuffle($nodes);
        while (true) {
            foreach ($nodes as $node) {
                $process->stopInChild();
                // Until a stream has opened, one silent node must not use up the whole timeout.
                $share = $this->hasOpened ? INF : min($this->cluster->timeout / count($nodes), $until - Clock::now());
                $stream = $this->follow($node, max(1.0, min($share, self::SILENCE_SECONDS_MAX)));
                // `yield from` would repeat the keys.
                foreach ($stream as $event) {
                    $reconnected = $this->outage?->afterBlock($event);
                    if ($reconnected !== null) {
                        yield $reconnected;
                    }
                    if ($event !== null) {
                        yield $event;
                    }
                }
                $failure = $stream->getReturn();
                $disconnected = $failure === null ? null : $this->note($node, $failure, $until);
                if ($disconnected !== null) {
                    yield $disconnected;
                }
            }
            usleep(max(0, (int) ($this->pause * random_int(500_000, 1_000_000))));
            $this->pause = min($this->pause * 2, self::PAUSE_SECONDS_MAX);
        }
    }

    /**
     * Reads from one node for as long as that works.
     *
     * @param float $timeout for how many seconds to wait for the response to begin
     *
     * @return Generator<int, Event|null, mixed, Failure|null>
     *     yields null for a block without an event; returns null if only the key was out of date
     */
    private function follow(TransportEndpoint $node, float $timeout): Generator
    {
        unset($this->wrongPaths[$node->url]);
        $this->hasDelivered = false;
        $path = $this->path . ($this->after === null ? '' : '&after=' . rawurlencode($this->after));
        $try = new TransportExchange($node, $path, null, null, $this->cluster->credentials->first());
        $transport = $this->cluster->newTransport();
        try {
            $transport->start($try);
            self::await($transport, $try, $timeout);
            if (!$try->isEventStream()) {
                return $this->refusal($try);
            }
            [$this->hasOpened, $this->refusedKeys, $this->wrongPaths] = [true, [], []];
            $stableAt = Clock::now() + self::STABLE_SECONDS;
            $reader = new WatchParser($this->after);
            while ($try->hasStreamBytes()) {
                [$bytes, $try->body] = [$try->body, ''];
                foreach ($reader->feed($bytes) as $event) {
                    $this->hasDelivered = true;
                    yield $event;
                }
                if ($reader->failure !== null) {
                    break;
                }
                self::await($transport, $try, self::SILENCE_SECONDS_MAX);
            }
            $this->after = $reader->id;
            if (Clock::now() >= $stableAt) {
                [$this->hasWarned, $this->pause] = [false, self::PAUSE_SECONDS_MIN];
            }
            return $reader->failure ?? $try->failure ?? new Failure('it closed the connection');
        } finally {
            $transport->cancel($try);
        }
    }

    /** Waits until the stream has new bytes, or the exchange is over. It fails if that takes too long. */
    private static function await(Transport $transport, TransportExchange $try, float $seconds): void
    {
        $end = Clock::now() + $seconds;
        while (self::isSilent($try)) {
            $left = $end - Clock::now();
            // Bytes come before the timer: the process may have been stopped while they arrived.
            $transport->advance(max(0.0, min($left, 1.0)));
            if ($left <= 0 && self::isSilent($try)) {
                $try->fail(new Failure(sprintf('no answer for %.1f s', $seconds)));
            }
        }
    }

    private static function isSilent(TransportExchange $try): bool
    {
        return !$try->isOver && !$try->hasStreamBytes();
    }

    /** @throws LocksteadException unless another node or another key may do better */
    private function refusal(TransportExchange $try): ?Failure
    {
        $answer = $try->status === 200 ? new Failure('HTTP 200, but not an event stream', true) : $try->answer();
        if ($answer instanceof Failure) {
            return $answer;
        }
        if ($answer->code === 'not_found') {
            $this->wrongPaths[$try->node->url] = true;
            if (count($this->wrongPaths) === count($this->cluster->nodes->givenUrls())) {
                $message = 'No node knows the path of the watch. Check the paths of the endpoints';
                throw new RefusedException($message, 'not_found');
            }
            return new Failure("it doesn't know the path of the watch");
        }
        if ($try->key !== null && in_array($answer->code, ['unauthenticated', 'forbidden'], true)) {
            $this->refusedKeys[] = $try->key;
            if ($this->cluster->credentials->otherThan($this->refusedKeys) !== null) {
                return null;
            }
        }
        if (in_array($try->status, [400, 401, 403], true)) {
            $answer->orThrow();
        }
        return new Failure(Text::quoted($answer->string('message')));
    }

    /**
     * @return Event|null `disconnected`, if it is due
     *
     * @throws LocksteadException if no stream has opened, and it is time to give up
     */
    private function note(TransportEndpoint $node, Failure $failure, float $until): ?Event
    {
        $what = "{$node->url}: {$failure->message}";
        $this->cluster->log->debug("a try of /v1/locks/watch failed at $what");
        if (!$this->hasOpened) {
            $this->failures->add($node, $failure);
            if (Clock::now() >= $until || $this->failures->areHopeless()) {
                throw $this->failures->toException(maybeDone: false);
            }
        } elseif (!$this->hasWarned) {
            $this->hasWarned = true;
            $this->cluster->log->warning("a watch was interrupted and is tried again: $what");
        }
        return $this->hasOpened && !$this->hasDelivered ? $this->outage?->afterFailure($node, $failure) : null;
    }
}
