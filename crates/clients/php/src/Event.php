<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * What a watch yields. A hold is a holder as in Client::get(), with the `name` of its lock, and in `ended` with `why`.
 * Its name and its fence identify it.
 *
 * @psalm-import-type WatchedHold from Client
 */
final class Event
{
    /**
     * @param 'state'|'held'|'renewed'|'done'|'cooldown'|'ended'|'disconnected'|'reconnected' $type
     *     the last two come only with Client::watching(), and have no holds
     * @param string                 $id    give it as `after` to a later watch, which then goes on from here
     * @param list<WatchedHold>|null $holds in `state`: all holds; they replace all that you knew
     * @param WatchedHold|null       $hold  in the other types: the hold that has changed
     * @param string|null            $message in `disconnected`: what was seen at each endpoint
     */
    public function __construct(
        public readonly string $type,
        public readonly string $id,
        public readonly ?array $holds = null,
        public readonly ?array $hold = null,
        public readonly ?string $message = null,
    ) {
    }
}
