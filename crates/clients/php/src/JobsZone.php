<?php

declare(strict_types=1);

namespace Lockstead;

use IntlTimeZone;
use InvalidArgumentException;

/**
 * The time zone that cron uses on this host.
 *
 * PHP's date.timezone says nothing about it, and is never used. It is UTC if nobody has set it, distributions and
 * frameworks set it unasked, and it may differ between the command line and the web server of one host.
 *
 * @internal
 */
final class JobsZone
{
    private const LOCALTIME = '/etc/localtime';
    private const TIMEZONE = '/etc/timezone';
    /** Matches Europe/Berlin, UTC and EST5EDT, but neither a path nor a POSIX rule such as CET-1CEST. */
    private const NAME = '~\A:?(?:posix/|right/)?([A-Za-z_-]+(?:/[\w+-]+)*|[ECMP]ST\d[ECMP]DT)\z~';
    private const FILE_BYTES_MAX = 256 * 1024;
    /** From version 2 on, a TZif file ends with a POSIX rule on a line of its own (RFC 8536). */
    private const RULE = '/\n([ -~]{1,128})\n\z/';

    /**
     * @param string      $name an IANA name
     * @param string|null $rule the POSIX rule that the host's clock follows, by which the cluster checks a guessed name
     */
    private function __construct(public readonly string $name, public readonly ?string $rule = null)
    {
    }

    public static function find(): self
    {
        $warnings = new Warnings();
        $given = ltrim((string) getenv('TZ'), ':');
        if (!in_array($given, ['', self::LOCALTIME], true)) {
            return new self(self::nameIn(explode('zoneinfo/', $given, 2)[1] ?? $given) ?? throw self::unknown());
        }
        if (PHP_OS_FAMILY === 'Windows') {
            return new self(self::ofWindows() ?? throw self::unknown());
        }
        Environment::forgetStaleLinks(self::LOCALTIME);
        $name = $warnings->during(static fn (): ?string => self::ofSystem($warnings)) ?? throw self::unknown();
        $rule = $warnings->during(self::rule(...));
        return new self($name, $rule === 'UTC0' && in_array($name, ['UTC', 'Etc/UTC'], true) ? null : $rule);
    }

    private static function unknown(): InvalidArgumentException
    {
        return new InvalidArgumentException(
            "Can't tell this host's time zone. Give a zone, such as zone: 'Europe/Berlin'",
        );
    }

    /** Only the intl extension asks Windows for its zone. */
    private static function ofWindows(): ?string
    {
        $name = class_exists(IntlTimeZone::class, false) ? (string) IntlTimeZone::createDefault()->getID() : '';
        return $name === 'Etc/Unknown' ? null : self::nameIn($name);
    }

    private static function ofSystem(Warnings $warnings): ?string
    {
        $isLink = is_link(self::LOCALTIME);
        // If open_basedir hides the file, there is a warning.
        if (!$isLink && !file_exists(self::LOCALTIME) && $warnings->first === '') {
            return 'UTC';
        }
        $target = $isLink ? (string) readlink(self::LOCALTIME) : '';
        return self::nameIn(explode('zoneinfo/', $target, 2)[1] ?? '') ?? self::ofTimezoneFile();
    }

    private static function ofTimezoneFile(): ?string
    {
        Environment::forgetStaleLinks(self::TIMEZONE);
        return self::nameIn(trim((string) file_get_contents(self::TIMEZONE)));
    }

    private static function rule(): ?string
    {
        if (!is_file(self::LOCALTIME) || filesize(self::LOCALTIME) === 0) {
            // Without a zone file the clock shows UTC, whatever the names say. But open_basedir may only hide it.
            return (string) ini_get('open_basedir') === '' ? 'UTC0' : null;
        }
        $file = (string) file_get_contents(self::LOCALTIME, length: self::FILE_BYTES_MAX);
        $hasRule = strlen($file) < self::FILE_BYTES_MAX && preg_match('/\ATZif[2-9]/', $file) === 1;
        $found = [];
        return $hasRule && preg_match(self::RULE, $file, $found) === 1 ? $found[1] : null;
    }

    private static function nameIn(string $text): ?string
    {
        $found = [];
        return preg_match(self::NAME, $text, $found) === 1 ? $found[1] : null;
    }
}
