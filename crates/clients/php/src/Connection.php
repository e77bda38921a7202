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

    /** @var resource|null null after a failure to connect, and after close() */
    private mixed $socket = null;
    /** @var 'connecting'|'handshake'|'open' */
    private string $phase = 'connecting';
    /** @var list<string>|null the IPv4 addresses that are left to try; null until they are needed */
    private ?array $fallbacks = null;
    private Warnings $warnings;
    private ResponseReader $reader;
    private int $sentBytes = 0;
    private bool $isSending = false;
    private bool $hasReceived = false;
    private int $exchanges = 0;
    private float $usedAt = 0.0;

    public function __construct(public readonly Address $node, private readonly string $ca)
    {
        $this->warnings = new Warnings();
        $this->reader = new ResponseReader();
        $this->connect($node->host);
    }

    public function begin(): void
    {
        $this->reader = new ResponseReader();
        [$this->sentBytes, $this->isSending, $this->hasReceived] = [0, true, false];
        $this->exchanges++;
    }

    /** @return resource|null */
    public function socket(): mixed
    {
        return $this->socket;
    }

    public function wantsToWrite(): bool
    {
        return $this->phase === 'connecting' || ($this->phase === 'open' && $this->isSending);
    }

    /** Does what can be done without waiting. Returns a trouble if the connection has failed. */
    public function advance(Exchange $exchange, bool $isWritable): ?Trouble
    {
        $this->usedAt = Clock::now();
        return $this->warnings->during(function () use ($exchange, $isWritable): ?Trouble {
            $socket = $this->socket;
            if ($socket === null) {
                return $this->connectElsewhere();
            }
            if ($this->phase === 'connecting') {
                if (stream_socket_get_name($socket, true) === false) {
                    // A write makes PHP name the error.
                    return $isWritable && fwrite($socket, "\n") === false ? $this->connectElsewhere() : null;
                }
                $this->phase = $this->node->isSecure ? 'handshake' : 'open';
            }
            $trouble = $this->phase === 'handshake' ? $this->shakeHands($socket) : null;
            if ($this->phase !== 'open') {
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
        [$socket, $this->socket] = [$this->socket, null];
        if ($socket !== null) {
            $this->warnings->during(static fn (): bool => fclose($socket));
        }
    }

    private function connect(string $host): void
    {
        // PHP would look for an IPv6 address in the certificate with its brackets.
        $name = trim($this->node->host, '[]');
        $tls = ['peer_name' => $name, 'SNI_enabled' => inet_pton($name) === false];
        $context = stream_context_create([
            'socket' => ['tcp_nodelay' => true],
            'ssl' => $this->ca === '' ? $tls : $tls + ['cafile' => $this->ca],
        ]);
        $flags = STREAM_CLIENT_CONNECT | STREAM_CLIENT_ASYNC_CONNECT;
        $socket = $this->warnings->during(
            fn (): mixed => stream_socket_client("tcp://$host:{$this->node->port}", flags: $flags, context: $context),
        );
        if (is_resource($socket)) {
            stream_set_blocking($socket, false);
            stream_set_read_buffer($socket, 0);
            $this->socket = $socket;
        }
    }

    /** Without blocking, PHP only tries the first address of a name. That may be ::1 where the node has 127.0.0.1. */
    private function connectElsewhere(): ?Trouble
    {
        $why = (string) preg_replace('/^.*errno=\d+ /', '', $this->warnings->first);
        $hasAddress = $this->socket !== null && inet_pton(trim($this->node->host, '[]')) === false;
        $this->close();
        $this->fallbacks ??= $hasAddress ? (gethostbynamel($this->node->host) ?: []) : [];
        $host = array_shift($this->fallbacks);
        if ($host === null) {
            return new Trouble("can't connect: $why");
        }
        $this->warnings->first = '';
        $this->connect($host);
        return null;
    }

    /** @param resource $socket */
    private function shakeHands(mixed $socket): ?Trouble
    {
        $result = stream_socket_enable_crypto($socket, true, STREAM_CRYPTO_METHOD_TLS_CLIENT);
        if ($result === true) {
            $this->phase = 'open';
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
        $written = (int) fwrite($socket, substr($request, $this->sentBytes));
        $exchange->copies += (int) ($this->sentBytes === 0 && $written > 0);
        $this->sentBytes += $written;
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
