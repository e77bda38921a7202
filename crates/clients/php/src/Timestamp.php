<?php

declare(strict_types=1);

namespace Lockstead;

use DateTimeImmutable;
use DateTimeZone;

/**
 * Times as the HTTP interface writes them: RFC 3339, in UTC, with milliseconds.
 *
 * No conversion uses a named zone, not even "UTC". Debian's PHP reads that from the system's zone files, and in a
 * container `-v /etc/localtime:/etc/localtime` follows the link and puts the host's zone over that file.
 *
 * @internal
 */
final class Timestamp
{
    private const FORMAT = 'Y-m-d\TH:i:s.v\Z';
    private const NO_OFFSET = '+00:00';

    public static function now(): DateTimeImmutable
    {
        return new DateTimeImmutable('now', new DateTimeZone(self::NO_OFFSET));
    }

    public static function format(DateTimeImmutable $time): string
    {
        return $time->setTimezone(new DateTimeZone(self::NO_OFFSET))->format(self::FORMAT);
    }

    /** Null if the text is no such time. */
    public static function parse(string $text): ?DateTimeImmutable
    {
        $zone = new DateTimeZone(self::NO_OFFSET);
        $time = DateTimeImmutable::createFromFormat(self::FORMAT, Text::printable($text), $zone);
        return $time === false ? null : $time->setTimezone(self::trueUtc() ?? $zone);
    }

    /** Programs may print the name of a time's zone, so it is "UTC" wherever that zone is what it says. */
    private static function trueUtc(): ?DateTimeZone
    {
        $utc = new DateTimeZone('UTC');
        return array_column($utc->getTransitions() ?: [], 'offset') === [0] ? $utc : null;
    }
}
