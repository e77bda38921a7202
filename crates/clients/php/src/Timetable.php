<?php

declare(strict_types=1);

namespace Lockstead;

use DateTimeImmutable;
use DateTimeInterface;
use DateTimeZone;

/**
 * The options of Client::scheduled(). The cluster parses the expression and computes the period.
 *
 * @internal
 */
final class Timetable
{
    /** A start so long after the beginning of its period suggests that crontab has another schedule. */
    private const LATE_MS = 5 * 60 * 1000;

    private readonly string $zone;
    private readonly ?DateTimeImmutable $at;

    public function __construct(
        private readonly string $expression,
        string|DateTimeZone|null $zone,
        ?DateTimeInterface $at,
    ) {
        $this->zone = $zone instanceof DateTimeZone ? $zone->getName() : $zone ?? HostZone::find();
        $this->at = $at === null ? null : DateTimeImmutable::createFromInterface($at);
    }

    /** @return array{schedule: string, zone: string, at: string} the fields of an acquire that begins now */
    public function fields(): array
    {
        $at = Timestamp::format($this->at ?? new DateTimeImmutable());
        return ['schedule' => $this->expression, 'zone' => $this->zone, 'at' => $at];
    }

    /** @return list<string> signs in an `already_done` error that the run was skipped by mistake */
    public function warnings(Answer $done): array
    {
        $warnings = [];
        $other = $done->string('other_schedule');
        if ($other !== '') {
            $warnings[] = "it last ran with the schedule \"$other\", not \"{$this->expression}\". "
                . 'Use the same one everywhere';
        }
        if ($this->at === null && $done->int('late_ms') > self::LATE_MS) {
            $minutes = intdiv($done->int('late_ms'), 60_000);
            $warnings[] = "it was started $minutes min into a period that is already done. "
                . "Check that \"{$this->expression}\" in {$this->zone} matches the times at which it is started";
        }
        return $warnings;
    }
}
