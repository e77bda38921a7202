<?php

declare(strict_types=1);

namespace Lockstead;

use Throwable;

/**
 * The retry loop of one request. It retries a failed try at the next node, and hedges a slow one, until a node decides.
 * All requests but those of a watch go through it, including renewals and cancels.
 *
 * A try begins with a probe, GET /livez, if the cluster's id is unknown or the address is an unproven hint. While a
 * request waits for a lock, no other copy of it is sent.
 *
 * @internal
 */
final class RetryLoop
{
    /** Whether a copy of the request has or may have taken effect. It may be so even if another one was refused. */
    public bool $maybeDone = false;
    /** Whether that is so for a copy other than the one whose answer has decided. */
    public bool $hasOpenCopy = false;

    private readonly Process $process;
    private readonly Transport $transport;
    private readonly RetryTimer $timer;
    private readonly RetryFailures $failures;
    /** @var array<int, TransportExchange> by object id, oldest first */
    private array $open = [];
    /** The open try that waits for a lock. */
    private ?TransportExchange $waiting = null;
    /** When that try is given up, because its answer is late. */
    private float $lateAt = INF;
    /** Behind one address, the idle connections may lead to the same dead host as a wait that was abandoned. */
    private bool $distrustsIdle = false;
    private ?TransportKey $key;
    /** @var list<TransportKey> */
    private array $refusedKeys = [];

    /** @param array<string, int> $abandonedWaits how many there were at each URL, with those of earlier polls */
    public function __construct(
        private readonly RetryCluster $cluster,
        private readonly Request $request,
        public array $abandonedWaits = [],
    ) {
        $this->process = new Process();
        $this->transport = $cluster->borrowTransport();
        $hedgesEagerly = $request->isOfGuard && count($cluster->nodes->givenUrls()) === 1;
        $this->timer = new RetryTimer($cluster->nodes, $request->hedgeDelay, $hedgesEagerly);
        $this->failures = new RetryFailures($cluster);
        $this->key = $cluster->credentials->first();
    }

    /**
     * @return Answer a success or a refusal
     *
     * @throws UnavailableException
     * @throws RefusedException if the request is not UTF-8, or if all nodes say that the caller's clock is ahead
     */
    public function run(): Answer
    {
        // Input is checked before anything is sent, even a probe.
        $this->request->content();
        try {
            $answer = $this->decide();
        } catch (Throwable $interruption) {
            $this->passOverSilentNodes();
            throw $interruption;
        } finally {
            $this->close();
        }
        $this->process->stopInChild();
        // Not reached if an exception, as from a signal handler, has left the transport in the middle of something.
        if (!$this->distrustsIdle) {
            $this->cluster->returnTransport($this->transport);
        }
        if ($answer === null) {
            throw $this->failures->toException($this->maybeDone);
        }
        $isRemoval = in_array($this->request->path, [Request::RELEASE, Request::BREAK], true);
        // Another copy has released or broken the lock.
        return $isRemoval && $answer->code === 'not_holder' && $this->maybeDone ? new Answer([]) : $answer;
    }

    /** Closes all tries that are open. */
    public function close(): void
    {
        foreach ($this->open as $try) {
            $this->drop($try);
        }
    }

    /**
     * Lets the next call start elsewhere, because callers may always leave before a try counts as slow. The silence of
     * a wait says nothing. If its node hangs, the cancel that follows finds that out.
     */
    private function passOverSilentNodes(): void
    {
        foreach ($this->open as $try) {
            // Only after this is it known whether the request was sent.
            $this->drop($try);
            if ($try->status === 0 && ($try->wait <= 0 || $try->copies === 0)) {
                $this->cluster->nodes->failed($try->node);
            }
        }
    }

    private function decide(): ?Answer
    {
        $this->startDue();
        while (true) {
            $wakeAt = min($this->waiting === null ? $this->nextTryAt() : $this->lateAt, $this->endsAt());
            $this->transport->advance(max(0.0, min($wakeAt - Clock::now(), 1.0)));
            // Answers come before timers: the process may have been stopped while one arrived.
            $answer = $this->collect();
            if ($answer !== null) {
                return $answer;
            }
            $this->checkWait();
            if (Clock::now() >= $this->endsAt() || (!$this->request->isOfGuard && $this->failures->areHopeless())) {
                foreach ($this->open as $try) {
                    $this->giveUpOn($try);
                }
                return null;
            }
            if (Clock::now() < $this->request->until) {
                $this->startDue();
            }
        }
    }

    private function nextTryAt(): float
    {
        return Clock::now() < $this->request->until ? $this->timer->dueAt() : INF;
    }

    /** A try that began just before the end gets a moment for its answer, unless the end is strict. */
    private function endsAt(): float
    {
        $end = $this->request->until;
        foreach ($this->request->isOfGuard || $this->request->isBrief ? [] : $this->open as $try) {
            if ($this->cluster->nodes->isTrusted($try->node)) {
                $end = max($end, $try->sent + $try->wait + $this->request->hedgeDelay);
            }
        }
        return $end;
    }

    private function startDue(): void
    {
        while ($this->waiting === null) {
            $node = $this->timer->next($this->open);
            if ($node === null) {
                return;
            }
            // The tries that hang at one address must not keep another one from being asked.
            if ($this->hasTryAt($node) && !$this->makeRoom()) {
                continue;
            }
            $isTrusted = $this->cluster->nodes->isTrusted($node);
            if ($isTrusted && $this->cluster->id !== null) {
                $this->send($node);
            } else {
                $key = $isTrusted ? $this->key : null;
                $this->start(new TransportExchange($node, Request::LIVEZ, null, null, $key, 0, $this->hasTryAt($node)));
            }
        }
    }

    private function makeRoom(): bool
    {
        $oldest = array_values($this->open)[0] ?? null;
        if ($oldest === null || count($this->open) < $this->timer->room()) {
            return true;
        }
        $isOld = Clock::now() - $oldest->sent > Request::TRY_TIMEOUT_SECONDS;
        if ($isOld) {
            $this->giveUpOn($oldest);
        }
        return $isOld;
    }

    private function hasTryAt(TransportEndpoint $node): bool
    {
        $isThere = static fn (TransportExchange $try): bool => $try->node->url === $node->url;
        return array_filter($this->open, $isThere) !== [];
    }

    private function send(TransportEndpoint $node): void
    {
        [$content, $wait] = $this->request->content();
        // Only closing its connection withdraws a wait, and a child process may have a copy of a kept connection.
        $isFresh = $wait > 0 || $this->distrustsIdle || $this->hasTryAt($node);
        $path = $this->request->path;
        $holds = $this->request->holds;
        $try = new TransportExchange($node, $path, $content, $this->cluster->id, $this->key, $wait, $isFresh, $holds);
        if ($wait > 0) {
            $usual = max(1.0, 3 * $this->cluster->nodes->roundTrip($node));
            $doublings = min($this->abandonedWaits[$node->url] ?? 0, 3);
            $doubled = min($usual * 2 ** $doublings, Request::TRY_TIMEOUT_SECONDS);
            $this->lateAt = $try->sent + $wait + max($usual, $doubled);
            $this->waiting = $try;
        }
        $this->start($try);
    }

    private function start(TransportExchange $try): void
    {
        $this->open[spl_object_id($try)] = $try;
        $this->transport->start($try);
    }

    private function checkWait(): void
    {
        $try = $this->waiting;
        if ($try !== null && Clock::now() >= $this->lateAt) {
            $url = $try->node->url;
            $this->abandonedWaits[$url] = ($this->abandonedWaits[$url] ?? 0) + 1;
            $this->distrustsIdle = true;
            $this->fail($try, new Failure(sprintf('no answer for %.1f s', Clock::now() - $try->sent)));
        }
    }

    /** Deals with the tries that are over, and returns the first answer that decides the call. */
    private function collect(): ?Answer
    {
        $answers = [];
        foreach ($this->open as $id => $try) {
            // A probe that has succeeded may have closed the others.
            if ($try->isOver && array_key_exists($id, $this->open)) {
                $answers[] = $this->take($try);
            }
        }
        $answers = array_values(array_filter($answers));
        if (count($answers) > 1) {
            $this->maybeDone = $this->hasOpenCopy = true;
        }
        return $answers[0] ?? null;
    }

    private function take(TransportExchange $try): ?Answer
    {
        $answer = $this->judge($try);
        if ($answer instanceof Failure) {
            $this->fail($try, $answer);
            return null;
        }
        if ($answer->code !== 'wrong_cluster') {
            $this->learn($try);
        }
        if ($try->path === Request::LIVEZ && $answer->code === null) {
            $this->afterProbe($try);
            return null;
        }
        // A grant counts as taken effect until the caller has it, in case the call is interrupted before that.
        $this->maybeDone = $this->maybeDone || ($try->content !== null && $answer->code === null);
        $this->drop($try, isAccountedFor: true);
        if (in_array($answer->code, ['unauthenticated', 'forbidden'], true) && $this->changeKey($try->key)) {
            $this->send($try->node);
            return null;
        }
        return $answer;
    }

    private function judge(TransportExchange $try): Answer|Failure
    {
        $answer = $try->answer();
        [$ours, $theirs] = [$this->cluster->id, $try->clusterId()];
        $isForeign = $ours !== null && $theirs !== null && $theirs !== $ours;
        if ($answer instanceof Failure) {
            return $answer;
        }
        if ($this->cluster->nodes->isGiven($try->node)) {
            $message = "{$try->node->url} belongs to cluster $theirs, and the nodes before to $ours.";
            return $isForeign ? new Answer(['message' => "$message Check the endpoints."], 'wrong_cluster') : $answer;
        }
        $isProof = $theirs === $ours && $answer->code === null;
        return $isForeign || ($try->path === Request::LIVEZ && !$isProof)
            ? new Failure("the leader's address doesn't lead to this cluster from here")
            : $answer;
    }

    private function learn(TransportExchange $try): void
    {
        $this->cluster->id ??= $try->clusterId();
        // Older tries elsewhere have been overtaken. The next call shouldn't begin there.
        foreach ($this->open as $other) {
            $isOvertaken = $other->sent < $try->sent && !$other->isOver && $other->node->url !== $try->node->url;
            if ($isOvertaken && $other->wait <= 0) {
                $this->cluster->nodes->failed($other->node);
            }
        }
        $leader = TransportEndpoint::tryFrom($try->headers['lockstead-leader'] ?? '');
        $this->cluster->nodes->answered($try->node, $try->wait > 0 ? null : Clock::now() - $try->sent, $leader);
    }

    private function afterProbe(TransportExchange $probe): void
    {
        foreach ($this->open as $try) {
            if ($try->path === Request::LIVEZ) {
                $this->drop($try);
            }
        }
        // The leader may have moved meanwhile, and then this address is no hint any more.
        if ($this->waiting === null && $this->cluster->nodes->isTrusted($probe->node)) {
            $this->timer->began(count($this->open));
            $this->send($probe->node);
        }
    }

    private function changeKey(?TransportKey $refused): bool
    {
        if ($refused === null || $this->waiting !== null) {
            return false;
        }
        $this->refusedKeys[] = $refused;
        $this->key = $this->cluster->credentials->otherThan($this->refusedKeys);
        return $this->key !== null;
    }

    private function giveUpOn(TransportExchange $try): void
    {
        $age = Clock::now() - $try->sent;
        // A try that has hardly begun says less than the one before it. Any silence says less than a wrong certificate.
        $before = $this->failures->at($try->node);
        if ($before !== null && ($age < $this->request->hedgeDelay || $before->isPermanent)) {
            $this->drop($try);
        } else {
            $this->fail($try, new Failure(sprintf('no answer for %.1f s', $age)));
        }
    }

    private function fail(TransportExchange $try, Failure $failure): void
    {
        $this->drop($try, isAccountedFor: $failure->isNothingDone);
        if ($this->cluster->nodes->isTrusted($try->node)) {
            $this->timer->failed();
        }
        // Only acquires rest: a holder can't afford the pause.
        if ($failure->retryAfter > 0 && $try->path === Request::ACQUIRE) {
            $this->timer->rest($try->node, $failure->retryAfter);
        }
        $this->cluster->nodes->failed($try->node);
        $this->failures->add($try->node, $failure);
        $what = "{$try->node->url}: {$failure->message}";
        $this->cluster->log->debug('a try of ' . explode('?', $this->request->path)[0] . " failed at $what");
        if ($this->request->isOfGuard && !$this->cluster->hasWarnedOfRenewals) {
            $this->cluster->hasWarnedOfRenewals = true;
            $call = $this->request->path === Request::RELEASE ? 'release' : 'renewal';
            $this->cluster->log->warning("a $call failed and is tried again: $what");
        }
    }

    /** @param bool $isAccountedFor an answer says what the last copy of this try has done */
    private function drop(TransportExchange $try, bool $isAccountedFor = false): void
    {
        $this->transport->cancel($try);
        if ($try->content !== null && $try->copies > (int) $isAccountedFor) {
            $this->maybeDone = $this->hasOpenCopy = true;
        }
        unset($this->open[spl_object_id($try)]);
        if ($this->waiting === $try) {
            $this->waiting = null;
        }
    }
}
