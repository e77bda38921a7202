<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * One request id, and what its copies may leave behind: a lock that no caller knows of, or a place in the queue.
 *
 * A cancel ends both. An older cluster refuses it, and there the grants are released. But a grant with an owner always
 * stays: another program with that owner may have got it too, and count on it.
 *
 * @internal
 */
final class Leftovers
{
    private const SEARCH_SECONDS_MAX = 3.0;
    /** If the search for a grant takes a free lock, and that answer is lost too, the lock is taken for this long. */
    private const SEARCH_TTL_MS = 1000;

    public readonly string $requestId;
    private readonly Process $process;
    /** The newest call with this id. */
    private ?Call $call = null;
    /** Whether an earlier call has a copy without a definite answer. */
    private bool $hasLooseCopy = false;
    /** Whether the leader keeps a place in the queue for the next request. */
    private bool $hasPlace = false;
    /** @var array<int, Answer> by fence */
    private array $grants = [];

    public function __construct(private readonly Cluster $cluster, private readonly Terms $terms)
    {
        $this->requestId = bin2hex(random_bytes(16));
        $this->process = new Process();
    }

    /**
     * Runs the next call with this id.
     *
     * @throws LocksteadException
     */
    public function ask(Request $request, Polls $polls): Answer
    {
        $this->hasLooseCopy = $this->hasLooseCopy || $this->call?->hasLooseCopy === true;
        $call = $this->call = new Call($this->cluster, $request, $this->call->abandonedWaits ?? []);
        $answer = $call->run();
        foreach ([$answer, ...$call->otherAnswers] as $each) {
            if ($each->code === null) {
                $this->grants[$each->int('fence')] = $each;
            }
        }
        // Any other refusal may have come before the queue was reached.
        if (in_array($answer->code, [null, 'held', 'done', 'already_done'], true)) {
            $this->hasPlace = $answer->code === 'held' && $polls->isContinued;
        }
        return $answer;
    }

    /** Ends all but the grant that the caller gets. */
    public function clearExcept(Answer $kept): void
    {
        if ($this->hasLooseCopy || $this->call?->hasLooseCopy === true) {
            // Nobody renews the lock meanwhile.
            $seconds = min($this->cluster->nodes->briefSeconds(), ($kept->deadline() - Clock::now()) / 8);
            $this->cancel($kept->int('fence'), Clock::now() + $seconds);
        }
    }

    /**
     * Ends everything. The id must not be used again.
     *
     * @param array<string, mixed>|null $search  the acquire's fields, to ask an older cluster for an unseen grant
     * @param float                     $seconds a limit on the brief try
     */
    public function clear(?array $search = null, float $seconds = INF): void
    {
        if ($this->process->isInherited()) {
            return;
        }
        $this->call?->close();
        $maybeGranted = $this->hasLooseCopy || $this->call?->maybeDone === true;
        if (!$maybeGranted && !$this->hasPlace) {
            return;
        }
        $isRefused = $this->cancel(null, Clock::now() + min($seconds, $this->cluster->nodes->briefSeconds()));
        if ($isRefused && $maybeGranted && $search !== null && $this->grants === [] && $this->terms->owner === null) {
            $this->search($search);
        }
    }

    /** Says whether the cluster has refused. */
    private function cancel(?int $exceptFence, float $until): bool
    {
        $body = array_intersect_key($this->terms->fields(), ['name' => 0, 'names' => 0, 'any_of' => 0]);
        $body += ['request_id' => $this->requestId] + ($exceptFence === null ? [] : ['except_fence' => $exceptFence]);
        $cancel = new Chore(Request::CANCEL, $body, $this->terms->wantedNames());
        $answer = $this->attempt($cancel, $until);
        if ($answer !== null && $answer->code === null) {
            return false;
        }
        // A cancel without an answer may still be refused later.
        foreach ($this->terms->owner === null ? $this->grants : [] as $fence => $grant) {
            if ($fence !== $exceptFence) {
                $this->release($grant, $until);
            }
        }
        return $answer !== null;
    }

    /**
     * The same request id gets the same grant, if there is one.
     *
     * @param array<string, mixed> $fields
     */
    private function search(array $fields): void
    {
        $body = ['request_id' => $this->requestId, 'ttl_ms' => self::SEARCH_TTL_MS, 'delay_ms' => 0] + $fields;
        $until = Clock::now() + min($this->cluster->timeout, self::SEARCH_SECONDS_MAX);
        try {
            $answer = (new Call($this->cluster, new Request(Request::ACQUIRE, $body, $until)))->run();
        } catch (LocksteadException) {
            // The TTL ends the lock.
            return;
        }
        if ($answer->code === null) {
            $this->release($answer, Clock::now() + $this->cluster->nodes->briefSeconds());
        }
    }

    private function release(Answer $grant, float $until): void
    {
        $name = $this->terms->nameIn($grant);
        $body = ['name' => $name, 'token' => $grant->string('token')];
        $release = new Chore(Request::RELEASE, $body, $this->terms->sharing->names($name));
        $this->attempt($release, $until);
    }

    /** A forked child leaves the chore to its parent. */
    private function attempt(Chore $chore, float $until): ?Answer
    {
        return $this->process->isInherited() ? null : $this->cluster->chores->attempt($this->cluster, $chore, $until);
    }
}
