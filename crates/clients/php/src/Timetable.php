<?php

declare(strict_types=1);

namespace Lockstead;

use DateTimeImmutable;
use DateTimeInterface;
use DateTimeZone;

/**
 * The options of Client::scheduled() and declareJob(). The cluster parses the expression and computes the period.
 *
 * @internal
 */
final class Timetable
{
    /** A start so long after the beginning of its period suggests that crontab has another schedule. */
    private const LATE_MS = 5 * 60 * 1000;

    private readonly string $zone;
    /** Only beside a zone that was guessed. */
    private readonly ?string $zoneRule;
    private readonly ?DateTimeImmutable $at;

    public function __construct(
        private readonly string $expression,
        string|DateTimeZone|null $zone,
        ?DateTimeInterface $at,
    ) {
        if ($zone === null) {
            $host = HostZone::find();
            [$this->zone, $this->zoneRule] = [$host->name, $host->rule];
        } else {
            [$this->zone, $this->zoneRule] = [$zone instanceof DateTimeZone ? $zone->getName() : $zone, null];
        }
        $this->at = $at === null ? null : DateTimeImmutable::createFromInterface($at);
    }

    /** @return array<string, string> the fields of an acquire that begins now */
    public function fields(): array
    {
        return $this->declaration() + ['at' => Timestamp::format($this->at ?? Timestamp::now())];
    }

    /** @return array<string, string> the fields that say when the job is due */
    public function declaration(): array
    {
        $rule = $this->zoneRule === null ? [] : ['zone_rule' => $this->zoneRule];
        return ['schedule' => $this->expression, 'zone' => $this->zone] + $rule;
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
            // The cluster may have replaced a guess.
            $zone = $this->zoneRule === null ? $this->zone : "this host's time zone";
            $warnings[] = "it was started $minutes min into a period that is already done. "
                . "Check that \"{$this->expression}\" in $zone matches the times at which it is started";
        }
        return $warnings;
    }
}
