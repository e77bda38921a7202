<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * Somebody else has the lock. Try again later, or wait for longer.
 *
 * @psalm-import-type Holder from Client
 */
final class HeldException extends LocksteadException
{
    /**
     * In how many seconds the holder's time is over if it doesn't renew the lock. Null if nobody has the lock, but
     * others wait for it.
     */
    public readonly ?float $expiresIn;

    /** @param list<Holder> $holders who has the lock, as in the HTTP interface */
    public function __construct(string $message, string $errorCode, public readonly array $holders)
    {
        parent::__construct($holders === [] ? $message : self::inWords($holders[0]), $errorCode);
        $this->expiresIn = $holders === [] ? null : max(array_column($holders, 'expires_in_ms')) / 1000;
    }

    /**
     * Says who has a lock, and since when or until when.
     *
     * @param Holder $holder
     */
    private static function inWords(array $holder): string
    {
        // Only the fence and the time are sure to be there.
        $holder += ['metadata' => [], 'owner' => null, 'cooldown' => null, 'done' => false, 'acquired_at' => '?'];
        ['metadata' => $labels, 'owner' => $owner, 'expires_in_ms' => $left] = $holder;
        $who = ($labels['program'] ?? '') ?: ($owner ? "\"$owner\"" : 'an unnamed client');
        $who .= ($labels['host'] ?? '') ? " on $labels[host]" : '';
        $who .= ($labels['pid'] ?? '') ? " (pid $labels[pid])" : '';
        $hours = intdiv($left, 3_600_000);
        $freeIn = $hours > 0 ? "$hours h " . intdiv($left, 60_000) % 60 . ' min' : intdiv($left, 1000) . ' s';
        $text = match (true) {
            $holder['cooldown'] !== null => "the lock was lost by $who; free in $freeIn",
            $holder['done'] => "the work was done by $who; free in $freeIn",
            default => "the lock is held by $who since $holder[acquired_at]",
        };
        return Text::printable($text);
    }
}
