<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The releases of this process that may still reach the cluster. Until one does, an acquire with the hold's owner gets
 * the same token, and the release would end that hold under its new caller. A forked child keeps the notes, because
 * its parent's releases are just as dangerous to it.
 *
 * 1. A release is noted before it is sent, unless its hold is known to have no owner. So none has a job's result.
 * 2. A note is dropped only if the call that made it is answered. After a repeat it stays, because another acquire may
 *    have been granted the token before that.
 *
 * @internal
 */
final class LateReleases
{
    private const COUNT_MAX = 10_000;

    /** @var array<string, true> the oldest comes first */
    private static array $notes = [];

    /** Notes a release, and says whether the note is new. */
    public static function add(string $name, string $token): bool
    {
        $note = self::noteOf($name, $token);
        $isNew = !array_key_exists($note, self::$notes);
        self::$notes[$note] = true;
        if (count(self::$notes) > self::COUNT_MAX) {
            unset(self::$notes[array_key_first(self::$notes)]);
        }
        return $isNew;
    }

    public static function remove(string $name, string $token): void
    {
        unset(self::$notes[self::noteOf($name, $token)]);
    }

    /**
     * Whether a release could end the hold with these names and this token.
     *
     * @param list<string> $names
     */
    public static function mayEnd(array $names, string $token): bool
    {
        foreach ($names as $name) {
            if (array_key_exists(self::noteOf($name, $token), self::$notes)) {
                return true;
            }
        }
        return false;
    }

    /** A note has the name, because the answer for a wrong name says nothing about the token. */
    private static function noteOf(string $name, string $token): string
    {
        return "$token $name";
    }
}
