<?php

declare(strict_types=1);

namespace Lockstead;

use InvalidArgumentException;

/**
 * The IANA name of the time zone that cron uses on this host. PHP's date.timezone often differs from it.
 *
 * @internal
 */
final class HostZone
{
    private const LOCALTIME = '/etc/localtime';
    /** Matches Europe/Berlin, UTC and EST5EDT, but neither a path nor a POSIX rule such as CET-1CEST. */
    private const NAME = '~\A:?(?:posix/|right/)?([A-Za-z_-]+(?:/[\w+-]+)*|[ECMP]ST\d[ECMP]DT)\z~';

    public static function find(): string
    {
        $warnings = new Warnings();
        $given = ltrim((string) getenv('TZ'), ':');
        $name = in_array($given, ['', self::LOCALTIME], true)
            ? $warnings->during(static fn (): ?string => self::ofSystem($warnings))
            : self::nameIn(explode('zoneinfo/', $given, 2)[1] ?? $given);
        return $name
            ?? throw new InvalidArgumentException(
                "Can't tell this host's time zone. Give a zone, such as zone: 'Europe/Berlin'",
            );
    }

    private static function ofSystem(Warnings $warnings): ?string
    {
        $isLink = is_link(self::LOCALTIME);
        // If open_basedir hides the file, there is a warning.
        if (!$isLink && !file_exists(self::LOCALTIME) && $warnings->first === '') {
            return 'UTC';
        }
        $target = $isLink ? (string) readlink(self::LOCALTIME) : '';
        return self::nameIn(explode('zoneinfo/', $target, 2)[1] ?? '')
            ?? self::nameIn(trim((string) file_get_contents('/etc/timezone')));
    }

    private static function nameIn(string $text): ?string
    {
        $found = [];
        return preg_match(self::NAME, $text, $found) === 1 ? $found[1] : null;
    }
}
