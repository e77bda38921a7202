<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * One HTTP request, and as much of its response as the transport has received.
 *
 * @internal
 */
final class TransportExchange
{
    private const HEAD_BYTES_MAX = 64 << 10;
    private const BODY_BYTES_MAX = 32 << 20;
    /** A body without the cluster's header can only count if it is a short error. PHP's memory limit is tight. */
    private const FOREIGN_BODY_BYTES_MAX = 1 << 20;

    /** When the request was made, before any connecting. */
    public readonly float $sent;
    /** How many times the request may have reached the other side. */
    public int $copies = 0;
    /** 0 until a status line has come. */
    public int $status = 0;
    /** @var array<string, string> by lower-case name */
    public array $headers = [];
    public string $body = '';
    /** The response is whole, or the exchange has failed. */
    public bool $isOver = false;
    public ?Failure $failure = null;
    private int $headBytes = 0;

    /**
     * @param string|null $content JSON to POST; null for a GET
     * @param string|null $cluster the cluster that the request is meant for, if it is known
     * @param float       $wait    for how many seconds the node may hold the request
     * @param bool        $isFresh the request needs a new connection
     * @param string|null $holds   the header `lockstead-holds`
     */
    public function __construct(
        public readonly TransportEndpoint $node,
        public readonly string $path,
        public readonly ?string $content,
        private readonly ?string $cluster,
        public readonly ?TransportKey $key,
        public readonly float $wait = 0,
        public readonly bool $isFresh = false,
        private readonly ?string $holds = null,
    ) {
        $this->sent = Clock::now();
    }

    /** @return list<string> */
    public function requestHeaders(): array
    {
        $headers = ["host: {$this->node->authority}", 'accept-encoding: identity'];
        if ($this->cluster !== null) {
            $headers[] = "lockstead-cluster: {$this->cluster}";
        }
        if ($this->holds !== null) {
            $headers[] = "lockstead-holds: {$this->holds}";
        }
        if ($this->key !== null) {
            $headers[] = $this->key->header();
        }
        if ($this->content !== null) {
            $headers[] = 'content-type: application/json';
            $headers[] = 'content-length: ' . strlen($this->content);
        }
        return $headers;
    }

    public function requestHead(): string
    {
        $method = $this->content === null ? 'GET' : 'POST';
        $line = "$method {$this->node->prefix}{$this->path} HTTP/1.1";
        return implode("\r\n", [$line, ...$this->requestHeaders(), '', '']);
    }

    /** Takes a line of the response's head. A status line starts over: the response before it was an interim one. */
    public function addLine(string $line): void
    {
        $this->headBytes += strlen($line) + 1;
        if ($this->headBytes > self::HEAD_BYTES_MAX) {
            $this->fail(new Failure('the head of its answer is too large', isStranger: true));
        } elseif (str_starts_with($line, 'HTTP/1.')) {
            [$this->status, $this->headers] = [(int) substr($line, 9, 3), []];
        } elseif (str_contains($line, ':')) {
            [$name, $value] = explode(':', $line, 2);
            [$name, $value] = [strtolower($name), trim($value)];
            $before = $this->headers[$name] ?? $value;
            $this->headers[$name] = $before === $value ? $value : "$before, $value";
        }
    }

    public function addBody(string $bytes): void
    {
        $isForeign = $this->clusterId() === null && !$this->isEventStream();
        $max = $isForeign ? self::FOREIGN_BODY_BYTES_MAX : self::BODY_BYTES_MAX;
        if ($this->status === 0) {
            $this->fail(Failure::ofGarbage($bytes));
        } elseif (strlen($this->body) + strlen($bytes) > $max) {
            $this->fail(new Failure("HTTP {$this->status}, but too large for a Lockstead node", $this->status < 500));
        } else {
            $this->body .= $bytes;
        }
    }

    /** Ends the exchange. The first failure is the cause, so it stays. */
    public function fail(Failure $failure): void
    {
        $this->failure ??= $failure;
        // The events that came before the failure still count.
        $this->body = $this->isEventStream() ? $this->body : '';
        $this->isOver = true;
    }

    /** Judges an exchange that is over. */
    public function answer(): Answer|Failure
    {
        $path = explode('?', $this->path)[0];
        $isOfNode = $this->clusterId() !== null;
        return $this->failure ?? Answer::of($path, $this->status, $this->body, $isOfNode, $this->sent);
    }

    /** Whether the body has no end. Its reader takes the bytes out of `body` as they come. */
    public function isEventStream(): bool
    {
        return $this->status === 200 && stripos($this->headers['content-type'] ?? '', 'text/event-stream') === 0;
    }

    public function hasStreamBytes(): bool
    {
        return $this->body !== '' && $this->isEventStream();
    }

    /** The cluster that the response says it comes from. */
    public function clusterId(): ?string
    {
        $id = $this->headers['lockstead-cluster'] ?? '';
        return preg_match('/^[!-~]{1,128}$/D', $id) === 1 ? $id : null;
    }
}
