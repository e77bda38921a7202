<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The cluster's warnings about the schedule or zone of a job. They come with every answer, and a process logs each
 * one once.
 *
 * @internal
 */
final class JobsWarnings
{
    /** As many as a cluster has jobs by default. Beyond that the oldest is forgotten, and may be logged again. */
    private const REMEMBERED_MAX = 10_000;

    /** @var array<string, true> by a hash of name and text, oldest first */
    private static array $logged = [];

    public static function passOn(Log $log, string $name, Answer $answer): void
    {
        foreach ($answer->warnings() as $warning) {
            $key = hash('sha256', "$name\0$warning", true);
            if (array_key_exists($key, self::$logged)) {
                continue;
            }
            if (count(self::$logged) >= self::REMEMBERED_MAX) {
                unset(self::$logged[array_key_first(self::$logged)]);
            }
            self::$logged[$key] = true;
            $log->alert(Text::escaped("\"$name\": $warning"));
        }
    }
}
