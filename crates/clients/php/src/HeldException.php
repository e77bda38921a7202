<?php

declare(strict_types=1);

namespace Lockstead;

use DateTimeImmutable;

/**
 * Somebody else has the lock. Try again later, or wait for longer.
 *
 * @psalm-import-type Holder from Client
 */
class HeldException extends LocksteadException
{
    /**
     * In how many seconds the time of all holders is over if they don't renew the lock. Null if nobody has the lock,
     * but others wait for it, or if there are more holders than `holders` shows.
     */
    public readonly ?float $expiresIn;
    /** How many holders the lock has in all. */
    public readonly int $holderCount;
    /** How many permits they take in all. */
    public readonly int $permitsTaken;

    /**
     * @param list<Holder> $holders who has the lock, as in the HTTP interface: the oldest 100 at most
     * @param string|null  $name    the lock that is in the way
     * @param DateTimeImmutable|null $period       with a schedule: when the period began that you asked for
     * @param DateTimeImmutable|null $holderPeriod with a schedule: the period that the holder runs, if it runs one
     * @param bool $isOfPool whether the lock is the first of a pool that has no free lock
     * @param string|null $paused why an operator has paused the lock or the job; null if neither is paused
     */
    public function __construct(
        string $message,
        string $errorCode,
        public readonly array $holders,
        public readonly ?string $name = null,
        ?int $holderCount = null,
        ?int $permitsTaken = null,
        public readonly ?DateTimeImmutable $period = null,
        public readonly ?DateTimeImmutable $holderPeriod = null,
        bool $isOfPool = false,
        public readonly ?string $paused = null,
    ) {
        $this->holderCount = $holderCount ?? count($holders);
        $this->permitsTaken = $permitsTaken ?? count($holders);
        $isKnown = $holders !== [] && count($holders) === $this->holderCount;
        $this->expiresIn = $isKnown ? max(array_column($holders, 'expires_in_ms')) / 1000 : null;
        $text = $holders === [] ? $message : $this->inWords($holders[0]);
        if ($period !== null && $holderPeriod !== null && $holderPeriod < $period) {
            $text .= '; it still runs the earlier period ' . Timestamp::format($holderPeriod);
        }
        $lead = $isOfPool ? 'no lock of the pool is free; ' : '';
        parent::__construct($lead . Text::printable($name === null ? $text : "\"$name\": $text"), $errorCode);
    }

    /**
     * Says who has a lock, and since when or until when.
     *
     * @param Holder $holder the oldest
     */
    private function inWords(array $holder): string
    {
        // Only the fence and the time are sure to be there.
        $holder += ['metadata' => [], 'owner' => null, 'cooldown' => null, 'done' => false, 'acquired_at' => '?'];
        ['metadata' => $labels, 'owner' => $owner, 'expires_in_ms' => $left] = $holder;
        $who = ($labels['program'] ?? '') ?: ($owner ? "\"$owner\"" : 'an unnamed client');
        $who .= ($labels['host'] ?? '') ? " on $labels[host]" : '';
        $who .= ($labels['pid'] ?? '') ? " (pid $labels[pid])" : '';
        $hours = intdiv($left, 3_600_000);
        $freeIn = $hours > 0 ? "$hours h " . intdiv($left, 60_000) % 60 . ' min' : intdiv($left, 1000) . ' s';
        $since = "$who since $holder[acquired_at]";
        return match (true) {
            $this->holderCount > 1 => "the lock has $this->holderCount holders{$this->permits()}; the oldest is $since",
            $holder['cooldown'] !== null => "the lock was lost by $who; free in $freeIn",
            $holder['done'] => "the work was done by $who; free in $freeIn",
            default => "the lock is held by $since{$this->permits()}",
        };
    }

    /** Empty unless the lock is a semaphore. If its holders disagree on the limit, the lowest counts. */
    private function permits(): string
    {
        $limits = array_filter(array_column($this->holders, 'limit'), is_int(...));
        $limit = $limits === [] ? 1 : min($limits);
        return $limit > 1 ? " ($this->permitsTaken of $limit permits taken)" : '';
    }
}
