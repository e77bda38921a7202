<?php

declare(strict_types=1);

namespace Lockstead;

use Generator;

/**
 * The parser of one stream of server-sent events. A block counts only when its empty line has come.
 *
 * @internal
 *
 * @psalm-import-type WatchedHold from Client
 */
final class WatchParser
{
    /** The limit for a line, and for all data lines of a block. */
    private const BYTES_MAX = 128 << 20;

    /** Set when the node has ended the stream, or has sent a malformed event. */
    public ?Failure $failure = null;
    private string $line = '';
    private string $type = '';
    private string $data = '';
    private ?string $blockId;

    /** @param string|null $id the id of the last whole block, even if that was no event */
    public function __construct(public ?string $id)
    {
        $this->blockId = $id;
    }

    /**
     * @return Generator<int, Event|null> for each block that these bytes complete, its event or null
     *
     * @throws UnavailableException
     */
    public function feed(string $bytes): Generator
    {
        foreach (explode("\n", $bytes) as $index => $part) {
            if ($index > 0 && $this->endLine()) {
                $event = $this->endBlock();
                if ($this->failure !== null) {
                    return;
                }
                yield $event;
            }
            if (strlen($this->data) + strlen($this->line) + strlen($part) > self::BYTES_MAX) {
                throw new UnavailableException('An event of the watch is over 128 MiB', false);
            }
            $this->line .= $part;
        }
    }

    /** Returns whether the line ends a block. */
    private function endLine(): bool
    {
        [$line, $this->line] = [rtrim($this->line, "\r"), ''];
        if ($line === '') {
            return true;
        }
        $colon = strcspn($line, ':');
        $value = substr($line, $colon + (substr($line, $colon, 2) === ': ' ? 2 : 1));
        match (substr($line, 0, $colon)) {
            'event' => $this->type = $value,
            'id' => $this->blockId = $value,
            'data' => $this->data .= $this->data === '' ? $value : "\n$value",
            default => null,
        };
        return false;
    }

    private function endBlock(): ?Event
    {
        $event = $this->decode();
        [$this->type, $this->data] = ['', ''];
        if ($this->failure === null) {
            $this->id = $this->blockId;
        }
        return $event;
    }

    /** Returns null for a comment, for a type of a later release, and after a failure. */
    private function decode(): ?Event
    {
        $type = $this->type;
        if (!in_array($type, ['state', 'held', 'renewed', 'done', 'cooldown', 'ended', 'end'], true)) {
            return null;
        }
        /** @var array<array-key, mixed>|scalar|null $data */
        $data = json_decode($this->data, true);
        if ($type === 'state' && Answer::has($data, ['holds' => 'holds'])) {
            /** @var array{holds: list<WatchedHold>} $data */
            return new Event($type, (string) $this->blockId, holds: $data['holds']);
        }
        if ($type !== 'state' && $type !== 'end' && Answer::has($data, Answer::HOLD)) {
            /** @var WatchedHold $data */
            return new Event($type, (string) $this->blockId, hold: $data);
        }
        if ($type === 'end' && Answer::has($data, ['error' => 'error'])) {
            /** @var array{error: array{message: string}} $data */
            $this->failure = new Failure('it ended the watch: ' . Text::quoted($data['error']['message']));
        }
        $this->failure ??= new Failure("it sent a malformed $type event");
        return null;
    }
}
