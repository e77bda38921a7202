<?php

declare(strict_types=1);

namespace Lockstead;

use DateInterval;
use DateTimeImmutable;
use InvalidArgumentException;

/** Durations, which the client takes in seconds. */
final class Seconds
{
    /**
     * The length of an interval, as in `ttl: Seconds::of(new DateInterval('PT1H'))`.
     *
     * A day has 24 hours. Months and years count from today.
     */
    public static function of(DateInterval $interval): float
    {
        $start = new DateTimeImmutable('@' . time());
        $end = $start->add($interval);
        return $end->getTimestamp() - $start->getTimestamp() + (int) $end->format('u') / 1e6;
    }

    /**
     * Rounds to milliseconds. A positive duration never becomes 0, which would mean the default.
     *
     * @internal
     */
    public static function toMilliseconds(float $seconds): int
    {
        $rounded = (int) round(max(-2 ** 53, min($seconds * 1000, 2 ** 53)));
        return $seconds > 0 ? max(1, $rounded) : $rounded;
    }

    /** @internal */
    public static function finite(string $option, float $seconds): float
    {
        if (!is_finite($seconds)) {
            $given = var_export($seconds, true);
            throw new InvalidArgumentException("$option must be a finite number of seconds, not $given");
        }
        return $seconds;
    }

    /**
     * Checks a time limit, for which INF means none.
     *
     * @internal
     */
    public static function limit(string $option, float $seconds): float
    {
        if (is_nan($seconds)) {
            throw new InvalidArgumentException("$option must be a number of seconds or INF, not NAN");
        }
        return max(0.0, $seconds);
    }

    /** @internal */
    public static function toKeep(float $seconds): float
    {
        if (self::finite('keep', $seconds) < 0) {
            throw new InvalidArgumentException("keep must be 0 or more seconds, not $seconds");
        }
        return $seconds;
    }
}
