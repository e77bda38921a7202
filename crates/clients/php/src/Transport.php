<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * HTTP/1.1 exchanges that run side by side, on connections that are kept open. No redirects, and no proxies.
 *
 * In a forked child, start() and advance() throw an UnavailableException, and nothing closes the connections.
 *
 * @internal
 */
interface Transport
{
    public const IDLE_CONNECTIONS_MAX = 8;
    public const IDLE_SECONDS_MAX = 30;

    /** Begins an exchange. If a kept connection turns out to be closed, the request is sent again on a new one. */
    public function start(Exchange $exchange): void;

    /** Moves all exchanges on, and waits at most so long for something to happen. */
    public function advance(float $seconds): void;

    /** Closes the connection of an exchange that is not over. This withdraws a request that waits. */
    public function cancel(Exchange $exchange): void;

    /** Whether this is a forked child's copy. */
    public function isInherited(): bool;
}
