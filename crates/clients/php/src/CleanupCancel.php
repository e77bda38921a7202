<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The cancel after an acquire is sent from here. If no node answers it, CleanupQueue repeats it.
 *
 * The copies of one request id may leave behind a lock that no caller knows of, or a place in the lock's queue. A
 * cancel ends both. But a grant with an owner stays: another program with that owner may have got it too, and count
 * on it.
 *
 * @internal
 */
final class CleanupCancel
{
    public readonly string $requestId;
    private readonly Process $process;
    /** The newest call with this id. */
    private ?RetryLoop $call = null;
    /** Whether an earlier call has a copy without a definite answer. */
    private bool $hasOpenCopy = false;
    /** Whether the leader keeps a place in the queue for the next request. */
    private bool $hasPlace = false;

    public function __construct(
        private readonly RetryCluster $cluster,
        private readonly CleanupQueue $queue,
        private readonly Terms $terms,
    ) {
        $this->requestId = bin2hex(random_bytes(16));
        $this->process = new Process();
    }

    /**
     * Runs the next call with this id.
     *
     * @throws LocksteadException
     */
    public function ask(Request $request): Answer
    {
        $this->hasOpenCopy = $this->hasOpenCopy || $this->call?->hasOpenCopy === true;
        $call = $this->call = new RetryLoop($this->cluster, $request, $this->call->abandonedWaits ?? []);
        return $call->run();
    }

    /**
     * Notes whether the answer leaves a place in the lock's queue.
     *
     * @param bool $isContinued whether the request has asked the leader to keep its place
     */
    public function notePlace(Answer $answer, bool $isContinued): void
    {
        // Any other refusal may have come before the queue was reached.
        if (in_array($answer->code, [null, 'held', 'done', 'already_done'], true)) {
            $this->hasPlace = $answer->code === 'held' && $isContinued;
        }
    }

    /** Ends all but the grant that the caller gets. */
    public function clearExcept(Answer $kept): void
    {
        if ($this->hasOpenCopy || $this->call?->hasOpenCopy === true) {
            // Nobody renews the lock meanwhile.
            $seconds = min($this->cluster->nodes->briefSeconds(), ($kept->deadline() - Clock::now()) / 8);
            $this->send($kept->int('fence'), Clock::now() + $seconds);
        }
    }

    /**
     * Ends everything. The id must not be used again.
     *
     * @param float $seconds a limit on the brief try
     */
    public function clear(float $seconds = INF): void
    {
        if ($this->process->isInherited()) {
            return;
        }
        $this->call?->close();
        $maybeGranted = $this->hasOpenCopy || $this->call?->maybeDone === true;
        if ($maybeGranted || $this->hasPlace) {
            $this->send(null, Clock::now() + min($seconds, $this->cluster->nodes->briefSeconds()));
        }
    }

    private function send(?int $exceptFence, float $until): void
    {
        $body = array_intersect_key($this->terms->fields(), ['name' => 0, 'names' => 0, 'any_of' => 0]);
        $body += ['request_id' => $this->requestId] + ($exceptFence === null ? [] : ['except_fence' => $exceptFence]);
        $cancel = new CleanupTask(Request::CANCEL, $body, $this->terms->wantedNames());
        // A forked child leaves the cancel to its parent.
        if (!$this->process->isInherited()) {
            $this->queue->attempt($cancel, $until);
        }
    }
}
