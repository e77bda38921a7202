<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * What the calls of one client share: the nodes, the cluster's id, the API key and the open connections.
 *
 * @internal
 */
final class RetryCluster
{
    /** The id of the first cluster that has answered. */
    public ?string $id = null;
    /** Whether the log already says that renewals fail. */
    public bool $hasWarnedOfRenewals = false;
    /** @var list<array{Transport, float}> at most one, with the time of its last use */
    private array $idle = [];

    public function __construct(
        public readonly RetryNodes $nodes,
        public readonly float $timeout,
        public readonly TransportCredentials $credentials,
        #[\SensitiveParameter] private readonly string $ca,
        public readonly Log $log,
    ) {
        if ($nodes->isSecure && $ca !== '') {
            TransportCredentials::checkCa($ca);
        }
    }

    /** Whether both clients are known to talk to the same cluster. */
    public function isSame(self $other): bool
    {
        return $this === $other || ($this->id !== null && $this->id === $other->id);
    }

    /** Whether the clients are known to talk to different clusters. */
    public function isOther(self $other): bool
    {
        return $this->id !== null && $other->id !== null && $this->id !== $other->id;
    }

    /**
     * Asks until a node decides, for as long as the client's timeout allows.
     *
     * @param array<string, mixed>|null $body what to POST; null for a GET
     *
     * @throws LocksteadException
     */
    public function ask(string $path, ?array $body = null): Answer
    {
        return $this->call($path, $body)->orThrow();
    }

    /**
     * As ask(), but returns a refusal too.
     *
     * @param array<string, mixed>|null $body
     */
    public function call(string $path, ?array $body): Answer
    {
        return (new RetryLoop($this, new Request($path, $body, Clock::now() + $this->timeout)))->run();
    }

    /**
     * Lends out a transport for one call. A signal handler or a destructor may make a call in the middle of another,
     * so no two calls share one.
     */
    public function borrowTransport(): Transport
    {
        [$transport, $usedAt] = array_pop($this->idle) ?? [null, 0.0];
        $isRecent = Clock::now() - $usedAt < Transport::IDLE_SECONDS_MAX;
        if ($transport !== null && !$transport->isInherited() && $isRecent) {
            return $transport;
        }
        return $this->newTransport();
    }

    public function newTransport(): Transport
    {
        return new Transport($this->ca);
    }

    /** Takes back a transport on which nothing runs. */
    public function returnTransport(Transport $transport): void
    {
        $this->idle = [[$transport, Clock::now()]];
    }
}
