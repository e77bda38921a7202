<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The cancels and releases of one client that no node has answered.
 *
 * PHP can't work in the background, so they are tried briefly when the client acquires a lock, and never at exit. A
 * dropped task leaves its lock to expire.
 *
 * @internal
 */
final class CleanupQueue
{
    private const COUNT_MAX = 10_000;
    /** Far above the usual TTL, because no lock expires during an outage. */
    private const AGE_SECONDS_MAX = 3600.0;

    /** @var array<int, CleanupTask> by object id; the next one comes first */
    private array $queue = [];
    private int|false $process = false;

    public function __construct(private readonly RetryCluster $cluster)
    {
    }

    public function add(CleanupTask $task): void
    {
        $this->forgetThoseOfParent();
        if (count($this->queue) < self::COUNT_MAX) {
            $this->queue[spl_object_id($task)] = $task;
        }
    }

    /** Tries a task until this time. Says whether a node has answered, and keeps the task if none has. */
    public function attempt(CleanupTask $task, float $until): bool
    {
        // It goes to the end, so that a task that is never answered holds up no others.
        unset($this->queue[spl_object_id($task)]);
        $this->add($task);
        $left = $until - Clock::now();
        if ($left <= 0) {
            return false;
        }
        // A second node has its turn within the time.
        $request = new Request($task->path, $task->body, $until, min(1.0, $left / 2), isBrief: true);
        try {
            (new RetryLoop($this->cluster, $request))->run();
        } catch (LocksteadException) {
            return false;
        }
        unset($this->queue[spl_object_id($task)]);
        return true;
    }

    /**
     * Makes one brief try for all tasks together, of at most so many seconds. Says whether it was enough.
     *
     * @param list<string> $names the locks that the caller wants, whose tasks come first
     */
    public function catchUp(array $names, float $seconds = INF): bool
    {
        $this->forgetThoseOfParent();
        if ($this->queue === []) {
            return true;
        }
        $now = Clock::now();
        $until = $now + min($seconds, $this->cluster->nodes->briefSeconds());
        // A signal handler may add a task meanwhile, so the queue is not replaced.
        foreach ($this->queue as $id => $task) {
            if ($now - $task->since > self::AGE_SECONDS_MAX) {
                unset($this->queue[$id]);
            }
        }
        foreach ($this->thatMayFree($names) + $this->queue as $task) {
            if (Clock::now() >= $until || !$this->attempt($task, $until)) {
                return false;
            }
        }
        return true;
    }

    /**
     * @param list<string> $names
     *
     * @return array<int, CleanupTask> by object id
     */
    public function thatMayFree(array $names): array
    {
        return array_filter($this->queue, static fn (CleanupTask $task): bool => $task->mayFree($names));
    }

    private function forgetThoseOfParent(): void
    {
        if ($this->process !== getmypid()) {
            [$this->queue, $this->process] = [[], getmypid()];
        }
    }
}
