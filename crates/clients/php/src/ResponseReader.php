<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The framing of one HTTP/1.1 response (RFC 9112), for the socket transport. Whatever is ambiguous fails the exchange.
 *
 * @internal
 */
final class ResponseReader
{
    private const LINE_BYTES_MAX = 64 << 10;

    /** @var 'status'|'header'|'body'|'until close'|'chunk size'|'chunk'|'chunk end'|'trailer' what comes next */
    private string $expected = 'status';
    private string $buffer = '';
    /** How many bytes of the body or of the chunk are missing. */
    private int $missing = 0;
    private bool $isPersistent = false;

    public function feed(Exchange $exchange, string $bytes): void
    {
        $bytes = $this->buffer . $bytes;
        $at = 0;
        while ($at < strlen($bytes) && !$exchange->isOver) {
            if (in_array($this->expected, ['body', 'chunk', 'until close'], true)) {
                $part = substr($bytes, $at, $this->missing);
                $at += strlen($part);
                $this->takeBody($exchange, $part);
                continue;
            }
            if ($this->expected === 'status' && !str_starts_with('HTTP/1.', substr($bytes, $at, 7))) {
                $exchange->fail(Trouble::ofGarbage($bytes));
                break;
            }
            $end = strpos($bytes, "\n", $at);
            if ($end === false) {
                break;
            }
            $this->takeLine($exchange, rtrim(substr($bytes, $at, $end - $at), "\r"));
            $at = $end + 1;
        }
        $this->buffer = substr($bytes, $at);
        if (strlen($this->buffer) > self::LINE_BYTES_MAX) {
            self::reject($exchange, 'a line is too long');
        }
    }

    /** Notes that the other side has closed the connection. */
    public function close(Exchange $exchange): ?Trouble
    {
        if ($this->expected !== 'until close') {
            return new Trouble($exchange->status === 0 ? 'it closed the connection' : 'its answer was cut off');
        }
        // Nothing marks the end of this body. But a JSON object that was cut off is not JSON, so it decides nothing.
        [$exchange->isOver, $this->isPersistent] = [true, false];
        return null;
    }

    public function allowsReuse(): bool
    {
        return $this->isPersistent && $this->buffer === '';
    }

    private function takeBody(Exchange $exchange, string $part): void
    {
        $exchange->addBody($part);
        $this->missing -= strlen($part);
        if ($this->missing === 0 && $this->expected === 'chunk') {
            $this->expected = 'chunk end';
        } elseif ($this->missing === 0) {
            $exchange->isOver = true;
        }
    }

    private function takeLine(Exchange $exchange, string $line): void
    {
        if ($this->expected === 'status') {
            $exchange->addLine($line);
            [$this->expected, $this->isPersistent] = ['header', str_starts_with($line, 'HTTP/1.1 ')];
            if ($exchange->status < 100) {
                self::reject($exchange, 'it has no status');
            }
        } elseif ($this->expected === 'header') {
            $line === '' ? $this->beginBody($exchange) : $exchange->addLine($line);
        } elseif ($this->expected === 'chunk size') {
            $this->beginChunk($exchange, rtrim(explode(';', $line)[0]));
        } elseif ($this->expected === 'trailer') {
            $exchange->isOver = $line === '';
        } elseif ($line === '') {
            $this->expected = 'chunk size';
        } else {
            self::reject($exchange, 'a chunk is longer than it says');
        }
    }

    private function beginBody(Exchange $exchange): void
    {
        $encoding = $exchange->headers['transfer-encoding'] ?? null;
        $length = $exchange->headers['content-length'] ?? null;
        if (stripos($exchange->headers['connection'] ?? '', 'close') !== false) {
            $this->isPersistent = false;
        }
        if ($exchange->status < 200) {
            $this->expected = 'status';
        } elseif ($exchange->status === 204 || $exchange->status === 304) {
            $exchange->isOver = true;
        } elseif ($encoding !== null) {
            // The encoding overrides a length, but then the connection can't be trusted with another request.
            [$this->expected, $this->isPersistent] = ['chunk size', $this->isPersistent && $length === null];
            if (strtolower($encoding) !== 'chunked') {
                self::reject($exchange, 'its transfer-encoding is unknown');
            }
        } elseif ($length === null) {
            [$this->expected, $this->missing] = ['until close', PHP_INT_MAX];
        } elseif (preg_match('/^\d{1,15}$/D', $length) === 1) {
            [$this->expected, $this->missing] = ['body', (int) $length];
            $exchange->isOver = $this->missing === 0;
        } else {
            self::reject($exchange, 'its content-length is not one number');
        }
    }

    private function beginChunk(Exchange $exchange, string $size): void
    {
        if (preg_match('/^0*[\da-f]{1,7}$/iD', $size) !== 1) {
            self::reject($exchange, 'a chunk has no valid size');
            return;
        }
        $this->missing = (int) hexdec($size);
        $this->expected = $this->missing === 0 ? 'trailer' : 'chunk';
    }

    private static function reject(Exchange $exchange, string $why): void
    {
        $exchange->fail(new Trouble("its answer is not valid HTTP: $why"));
    }
}
