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
final class JobsSchedule
{
    /** A start so long after the beginning of its period suggests that crontab has another schedule. */
    private const LATE_MS = 5 * 60 * 1000;

    /** Null for the host's zone. That is read for each call, because a worker may outlive the host's zone data. */
    private readonly ?string $zone;
    private readonly ?DateTimeImmutable $at;

    public function __construct(
        private readonly string $expression,
        string|DateTimeZone|null $zone,
        ?DateTimeInterface $at,
    ) {
        if ($zone === null) {
            JobsZone::find(); // It throws if the zone is unknown.
        }
        $this->zone = $zone instanceof DateTimeZone ? $zone->getName() : $zone;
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
        if ($this->zone !== null) {
            return ['schedule' => $this->expression, 'zone' => $this->zone];
        }
        $host = JobsZone::find();
        $rule = $host->rule === null ? [] : ['zone_rule' => $host->rule];
        return ['schedule' => $this->expression, 'zone' => $host->name] + $rule;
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
            $zone = $this->zone ?? "this host's time zone";
            $warnings[] = "it was started $minutes min into a period that is already done. "
                . "Check that \"{$this->expression}\" in $zone matches the times at which it is started";
        }
        return $warnings;
    }
}
