<?php

declare(strict_types=1);

namespace Lockstead;

use DateTimeImmutable;

/**
 * This period of a scheduled job, or a later one, has succeeded. There is nothing to do until the next period.
 *
 * @psalm-import-type Run from Client
 */
final class AlreadyDoneException extends HeldException
{
    /** @param Run|null $lastSuccess who ran the job and when, as in the HTTP interface */
    public function __construct(
        string $name,
        ?DateTimeImmutable $period,
        public readonly ?DateTimeImmutable $nextPeriod,
        public readonly ?array $lastSuccess,
    ) {
        $message = 'the period ' . ($period === null ? '' : Timestamp::format($period) . ' ') . 'is already done';
        if ($lastSuccess !== null) {
            $message .= ': ' . ($lastSuccess['host'] ?? 'an unnamed host') . " ran the job at $lastSuccess[started_at]";
        }
        parent::__construct($message, 'already_done', [], $name, period: $period);
    }
}
