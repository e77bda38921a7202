<?php

declare(strict_types=1);

namespace Lockstead;

use Closure;

/**
 * Cleanups that run after a fatal error, such as an exceeded memory_limit or max_execution_time.
 *
 * After such an error PHP calls the shutdown functions, but only the destructors of objects that were made since. So a
 * shutdown function makes one, whose destructor cleans up. That happens after all of the program's own shutdown
 * functions, which may still count on their locks, and even if one of them calls exit().
 *
 * @internal
 */
final class FatalErrors
{
    /** Freed at shutdown, so that there is memory to raise the limit. */
    private const RESERVE_BYTES = 256 << 10;
    private const EXTRA_BYTES = 16 << 20;

    /** @var array<int, Closure(): void> by the object id of their owners, which they keep alive */
    private static array $cleanups = [];
    /** @mago-expect analysis:write-only-property It only takes up memory. */
    private static string $reserve = '';
    /** Until shutdown, an object that shows whether destructors still run. Then the one that stands in for them. */
    private static ?Finalizer $sentinel = null;
    private static bool $destructorsRun = false;

    /** @param Closure(): void $cleanup a method of the owner */
    public static function register(object $owner, Closure $cleanup): void
    {
        if (self::$sentinel === null && !self::$destructorsRun) {
            register_shutdown_function(self::shutDown(...));
            self::$reserve = str_repeat(' ', self::RESERVE_BYTES);
            self::$sentinel = new Finalizer(static function (): void {
                self::$destructorsRun = true;
            });
        }
        self::$cleanups[spl_object_id($owner)] = $cleanup;
    }

    public static function forget(object $owner): void
    {
        unset(self::$cleanups[spl_object_id($owner)]);
    }

    private static function shutDown(): void
    {
        self::$reserve = '';
        // error_get_last() can't tell: any warning in an earlier shutdown function replaces the error.
        self::$sentinel = null;
        if (!self::$destructorsRun) {
            self::makeRoom();
            self::$sentinel = new Finalizer(self::cleanUp(...));
        }
    }

    private static function cleanUp(): void
    {
        self::makeRoom();
        foreach (array_reverse(self::$cleanups) as $cleanup) {
            $cleanup();
        }
    }

    /** Raises the memory limit if it is near. Even one more object may make PHP double its table of all objects. */
    private static function makeRoom(): void
    {
        $limit = strtolower((string) ini_get('memory_limit'));
        $limitBytes = (int) $limit << (['k' => 10, 'm' => 20, 'g' => 30][substr($limit, -1)] ?? 0);
        $neededBytes = 2 * memory_get_usage(true) + self::EXTRA_BYTES;
        if (self::$cleanups !== [] && $limitBytes > 0 && $limitBytes < $neededBytes && function_exists('ini_set')) {
            ini_set('memory_limit', (string) $neededBytes);
        }
    }
}
