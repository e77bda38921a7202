<?php

declare(strict_types=1);

namespace Lockstead;

use Closure;

/**
 * A clock that never goes back, and that counts while the machine sleeps.
 *
 * hrtime() stands still during a sleep, so the wall clock then jumps against it. It also jumps when somebody sets it.
 * Linux's uptime tells the two apart. Without that, each jump forward counts as a sleep, which can lose a lock early,
 * but never late.
 *
 * @internal
 */
final class Clock
{
    /** Two clocks are never read at quite the same moment, so a smaller jump doesn't count. */
    private const JUMP_SECONDS_MIN = 0.01;

    private static ?self $current = null;

    private float $slept = 0.0;
    /** How far the wall clock was ahead of the monotonic one at the last reading. */
    private float $wallLead;
    /** The same for the uptime, at the last jump. Null if it could not be read. */
    private ?float $uptimeLead;

    /**
     * @param Closure(): float  $monotonic
     * @param Closure(): float  $wall
     * @param Closure(): ?float $uptime
     */
    public function __construct(
        private readonly Closure $monotonic,
        private readonly Closure $wall,
        private readonly Closure $uptime,
    ) {
        $this->uptimeLead = $this->readUptimeLead();
        $this->wallLead = $wall() - $monotonic();
    }

    /** In seconds. */
    public static function now(): float
    {
        self::$current ??= new self(
            static fn (): float => hrtime(true) / 1e9,
            static fn (): float => microtime(true),
            self::systemUptime(...),
        );
        return self::$current->read();
    }

    public function read(): float
    {
        $now = ($this->monotonic)();
        $wallLead = ($this->wall)() - $now;
        $jump = $wallLead - $this->wallLead;
        // A jump back may hide a sleep.
        if (abs($jump) >= self::JUMP_SECONDS_MIN) {
            [$before, $after] = [$this->uptimeLead, $this->readUptimeLead()];
            // This comes first, so that an exception from a signal handler can't make the clock miss a sleep.
            $this->slept += max(0.0, $before === null || $after === null ? $jump : $after - $before);
            $this->uptimeLead = $after;
        }
        $this->wallLead = $wallLead;
        return $now + $this->slept;
    }

    /** CLOCK_BOOTTIME in steps of 10 ms. Null on other systems, and if open_basedir forbids the file. */
    private static function systemUptime(): ?float
    {
        if (PHP_OS_FAMILY !== 'Linux' || !function_exists('file_get_contents')) {
            return null;
        }
        $text = (new Warnings())->during(static fn (): string => (string) file_get_contents('/proc/uptime'));
        $seconds = explode(' ', $text)[0];
        // Some sandboxes show a file of zeros.
        return is_numeric($seconds) && (float) $seconds > 0 ? (float) $seconds : null;
    }

    private function readUptimeLead(): ?float
    {
        $now = ($this->monotonic)();
        $uptime = ($this->uptime)();
        return $uptime === null ? null : $uptime - $now;
    }
}
