<?php

declare(strict_types=1);

namespace Lockstead;

use DateTimeImmutable;
use DateTimeZone;

/**
 * Times as the HTTP interface writes them: RFC 3339, in UTC, with milliseconds.
 *
 * @internal
 */
final class Timestamp
{
    private const FORMAT = 'Y-m-d\TH:i:s.v\Z';

    public static function format(DateTimeImmutable $time): string
    {
        return $time->setTimezone(new DateTimeZone('UTC'))->format(self::FORMAT);
    }

    /** Null if the text is no such time. */
    public static function parse(string $text): ?DateTimeImmutable
    {
        $time = DateTimeImmutable::createFromFormat(self::FORMAT, Text::printable($text), new DateTimeZone('UTC'));
        return $time === false ? null : $time;
    }
}
