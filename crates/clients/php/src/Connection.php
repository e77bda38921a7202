<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * A connection of the socket transport, which carries one exchange after the other. Only name lookups block.
 *
 * @internal
 */
final class Connection
{
    /** Bounds the reading in one step, so that an endless answer can't keep other exchanges waiting. */
    private const READS_PER_STEP_MAX = 64;

    /** Null once it has connected, and after close(), which closes its sockets. */
    private ?Dialer $dialer;
    /** @var resource|null null until it has connected, and after close() */
    private mixed $socket = null;
    private bool $isShakingHands;
    private Warnings $warnings;
    private ResponseReader $reader;
    private int $sentBytes = 0;
    private bool $isSending = false;
    private bool $hasReceived = false;
    private int $exchanges = 0;
    private float $usedAt = 0.0;

    public function __construct(public readonly Address $node, string $ca)
    {
        $this->warnings = new Warnings();
        $this->reader = new ResponseReader();
        $this->dialer = new Dialer($node, $ca);
        $this->isShakingHands = $node->isSecure;
    }

    public function begin(): void
    {
        $this->reader = new ResponseReader();
        [$this->sentBytes, $this->isSending, $this->hasReceived] = [0, true, false];
        $this->exchanges++;
    }

    /** @return list<resource> the sockets to wait for */
    public function sockets(): array
    {
        return $this->socket === null ? $this->dialer?->sockets() ?? [] : [$this->socket];
    }

    /** When advance() has something to do, unless a socket gets ready before. */
    public function dueAt(): float
    {
        return $this->dialer?->dueAt() ?? INF;
    }

    public function wantsToWrite(): bool
    {
        return $this->socket === null || (!$this->isShakingHands && $this->isSending);
    }

    /**
     * Does what can be done without waiting. Returns a trouble if the connection has failed.
     *
     * @param array<resource> $writable
     */
    public function advance(Exchange $exchange, array $writable): ?Trouble
    {
        $this->usedAt = Clock::now();
        $socket = $this->socket ?? $this->dialer?->advance($writable);
        if ($socket === null || $socket instanceof Trouble) {
            return $socket;
        }
        [$this->socket, $this->dialer] = [$socket, null];
        return $this->warnings->during(function () use ($exchange, $socket): ?Trouble {
            $trouble = $this->isShakingHands ? $this->shakeHands($socket) : null;
            if ($this->isShakingHands) {
                return $trouble;
            }
            $this->write($socket, $exchange);
            return $this->read($socket, $exchange);
        });
    }

    /** Whether this is a kept connection on which nothing came back: the other side may have closed it as idle. */
    public function wasStale(): bool
    {
        return $this->exchanges > 1 && !$this->hasReceived;
    }

    public function canBeKept(): bool
    {
        return !$this->isSending && $this->reader->allowsReuse();
    }

    /** Whether an idle connection is still open, and has received nothing that would pass for the next response. */
    public function isUsable(float $idleSecondsMax): bool
    {
        $socket = $this->socket;
        return $socket !== null
            && Clock::now() - $this->usedAt < $idleSecondsMax
            && $this->warnings->during(static fn (): mixed => fread($socket, 1)) === ''
            && !stream_get_meta_data($socket)['eof'];
    }

    public function close(): void
    {
        [$socket, $this->socket, $this->dialer] = [$this->socket, null, null];
        if ($socket !== null) {
            $this->warnings->during(static fn (): bool => fclose($socket));
        }
    }

    /** @param resource $socket */
    private function shakeHands(mixed $socket): ?Trouble
    {
        $result = stream_socket_enable_crypto($socket, true, STREAM_CRYPTO_METHOD_TLS_CLIENT);
        if ($result === true) {
            $this->isShakingHands = false;
        }
        if ($result !== false) {
            return null;
        }
        $why = $this->warnings->first ?: 'it closed the connection';
        $isUntrusted = preg_match('/certificate|cafile|verify locations/', $why) === 1;
        return $isUntrusted ? Trouble::ofCertificate($why) : Trouble::ofHandshake($why);
    }

    /**
     * A failure is left to read(), because an answer may have come before the connection broke.
     *
     * @param resource $socket
     */
    private function write(mixed $socket, Exchange $exchange): void
    {
        if (!$this->isSending) {
            return;
        }
        // The request is not stored, because a dump would show its key.
        $request = $exchange->requestHead() . ($exchange->content ?? '');
        // The copy counts before the write, because a signal handler may end the call right after it.
        $exchange->copies += (int) ($this->sentBytes === 0);
        $this->sentBytes += (int) fwrite($socket, substr($request, $this->sentBytes));
        $exchange->copies -= (int) ($this->sentBytes === 0);
        $this->isSending = $this->sentBytes < strlen($request);
    }

    /** @param resource $socket */
    private function read(mixed $socket, Exchange $exchange): ?Trouble
    {
        for ($reads = 0; $reads < self::READS_PER_STEP_MAX && !$exchange->isOver; $reads++) {
            $bytes = fread($socket, 1 << 16);
            if ($bytes === false || $bytes === '') {
                $isClosed = $bytes === false || stream_get_meta_data($socket)['eof'];
                return $isClosed ? $this->reader->close($exchange) : null;
            }
            $this->hasReceived = true;
            $this->reader->feed($exchange, $bytes);
        }
        return null;
    }
}
