<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The transport for a PHP without the curl extension. It needs neither allow_url_fopen nor ext-sockets.
 *
 * @internal
 */
final class SocketTransport implements Transport
{
    private readonly Process $process;
    /** @var array<int, array{Connection, Exchange}> by the object id of the exchange */
    private array $running = [];
    /** @var array<int, Connection> the one that was used last comes first */
    private array $idle = [];

    /** @param string $ca a PEM file with the certificates to trust, or nothing for those of the system */
    public function __construct(private readonly string $ca)
    {
        $this->process = new Process();
    }

    public function start(Exchange $exchange): void
    {
        $this->process->stopInChild();
        $kept = $exchange->isFresh ? null : $this->takeIdle($exchange->node);
        $this->send($exchange, $kept ?? new Connection($exchange->node, $this->ca));
    }

    public function advance(float $seconds): void
    {
        $this->process->stopInChild();
        [$read, $write] = [[], []];
        foreach ($this->running as [$connection]) {
            $seconds = min($seconds, $connection->dueAt() - Clock::now());
            if ($connection->wantsToWrite()) {
                array_push($write, ...$connection->sockets());
            } else {
                array_push($read, ...$connection->sockets());
            }
        }
        // Windows reports a failure to connect as an exception.
        $except = $write;
        $microseconds = max(0, (int) ($seconds * 1e6));
        $select = static function () use (&$read, &$write, &$except, $microseconds): int|false {
            return stream_select($read, $write, $except, 0, $microseconds);
        };
        if ($read + $write === []) {
            usleep($microseconds);
        } elseif ((new Warnings())->during($select) === false) {
            // A signal has come, or the process has more files open than select() can watch. Polling still works.
            [$write, $except] = [[], []];
            usleep($microseconds < 2000 ? $microseconds : 2000);
        }
        $writable = $write + $except;
        foreach ($this->running as [$connection, $exchange]) {
            $this->process->stopInChild();
            $this->step($connection, $exchange, $writable);
        }
    }

    public function cancel(Exchange $exchange): void
    {
        if ($this->isInherited()) {
            return;
        }
        ($this->running[spl_object_id($exchange)][0] ?? null)?->close();
        unset($this->running[spl_object_id($exchange)]);
    }

    public function isInherited(): bool
    {
        return $this->process->isInherited();
    }

    public function __destruct()
    {
        $this->process->keepOpenInChild($this);
    }

    private function takeIdle(Address $node): ?Connection
    {
        foreach ($this->idle as $index => $connection) {
            if ($connection->node->url === $node->url) {
                unset($this->idle[$index]);
                if ($connection->isUsable(self::IDLE_SECONDS_MAX)) {
                    return $connection;
                }
            }
        }
        return null;
    }

    private function send(Exchange $exchange, Connection $connection): void
    {
        $this->running[spl_object_id($exchange)] = [$connection, $exchange];
        $connection->begin();
    }

    /** @param array<resource> $writable */
    private function step(Connection $connection, Exchange $exchange, array $writable): void
    {
        $trouble = $connection->advance($exchange, $writable);
        if ($trouble !== null && $connection->wasStale()) {
            $connection->close();
            $this->send($exchange, new Connection($exchange->node, $this->ca));
            return;
        }
        if ($trouble !== null) {
            $exchange->fail($trouble);
        }
        if (!$exchange->isOver) {
            return;
        }
        unset($this->running[spl_object_id($exchange)]);
        if ($exchange->trouble === null && $exchange->wait <= 0 && $connection->canBeKept()) {
            $this->idle = array_slice([$connection, ...$this->idle], 0, self::IDLE_CONNECTIONS_MAX);
        } else {
            $connection->close();
        }
    }
}
