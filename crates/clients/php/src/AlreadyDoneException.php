<?php

declare(strict_types=1);

namespace Lockstead;

use DateTimeImmutable;

/**
 * This period of a scheduled job, or a later one, has succeeded, or the job is paused. There is nothing to do now.
 *
 * @psalm-import-type Run from Client
 */
final class AlreadyDoneException extends HeldException
{
    /**
     * @param Run|null    $lastSuccess who ran the job and when, as in the HTTP interface; null if it is paused
     * @param string|null $paused      why an operator has paused the job; null if it is not paused
     */
    public function __construct(
        string $name,
        ?DateTimeImmutable $period,
        public readonly ?DateTimeImmutable $nextPeriod,
        public readonly ?array $lastSuccess,
        ?string $paused = null,
    ) {
        $message = 'the period ' . ($period === null ? '' : Timestamp::format($period) . ' ') . 'is already done';
        if ($paused !== null) {
            $message = 'the job is paused' . ($paused === '' ? '' : ": $paused");
        } elseif ($lastSuccess !== null) {
            $message .= ': ' . ($lastSuccess['host'] ?? 'an unnamed host') . " ran the job at $lastSuccess[started_at]";
        }
        parent::__construct($message, 'already_done', [], $name, period: $period, paused: $paused);
    }
}
