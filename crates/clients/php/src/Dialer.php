<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The search of the socket transport for an IP address of a node that takes a connection.
 *
 * Without blocking, PHP only tries the first address of a name. That may be a dead host, or ::1 where the node has
 * 127.0.0.1. So if it fails or stays silent, the name's IPv4 addresses are tried beside it. PHP has no lookup for those
 * of IPv6 that reads the hosts file.
 *
 * @internal
 */
final class Dialer
{
    /** How long the first address may stay silent, as in RFC 8305. */
    private const HEAD_START_SECONDS = 0.25;
    /** Each takes a file descriptor, and select() can watch only the first 1024. */
    private const FALLBACKS_MAX = 16;

    /** @var array<int, resource> */
    private array $sockets = [];
    /** INF if there is nothing more to try. */
    private float $fallbacksAt = INF;
    private readonly Warnings $warnings;

    public function __construct(private readonly Address $node, private readonly string $ca)
    {
        $this->warnings = new Warnings();
        $this->connect($node->host);
        if ($this->sockets !== [] && inet_pton(trim($node->host, '[]')) === false) {
            $this->fallbacksAt = Clock::now() + self::HEAD_START_SECONDS;
        }
    }

    /** @return list<resource> those that are connecting */
    public function sockets(): array
    {
        return array_values($this->sockets);
    }

    /** When advance() has something to do, unless a socket gets writable before. */
    public function dueAt(): float
    {
        return $this->sockets === [] ? 0.0 : $this->fallbacksAt;
    }

    /**
     * @param array<resource> $writable
     *
     * @return resource|Trouble|null a connected socket, which the caller must close; null if there is none yet
     */
    public function advance(array $writable): mixed
    {
        foreach ($this->sockets as $index => $socket) {
            if (stream_socket_get_name($socket, true) !== false) {
                unset($this->sockets[$index]);
                return $socket;
            }
            // A write makes PHP name the error.
            $write = static fn (): bool => fwrite($socket, "\n") !== false;
            if (in_array($socket, $writable, true) && !$this->warnings->during($write)) {
                unset($this->sockets[$index]);
            }
        }
        if ($this->fallbacksAt < INF && Clock::now() >= $this->dueAt()) {
            $this->fallbacksAt = INF;
            $hosts = $this->warnings->during(fn (): array => gethostbynamel($this->node->host) ?: []);
            foreach (array_slice($hosts, 0, self::FALLBACKS_MAX) as $host) {
                $this->connect($host);
            }
        }
        $why = (string) preg_replace('/^.*errno=\d+ /', '', $this->warnings->first);
        return $this->sockets === [] ? new Trouble("can't connect: $why") : null;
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
            $this->sockets[] = $socket;
        }
    }
}
