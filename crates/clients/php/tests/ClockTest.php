<?php

declare(strict_types=1);

namespace Lockstead\Tests;

use Lockstead\Clock;
use PHPUnit\Framework\TestCase;

/** Sleeps of the machine, and steps of its wall clock. */
final class ClockTest extends TestCase
{
    /** Each event takes a second awake, and has a sleep and a step of the wall clock. */
    private const EVENTS = [[0, 0], [8, 0], [0, -60], [8, 0], [0, 60], [8, -60], [0, 0]];

    public function testWithAnUptimeOnlySleepCounts(): void
    {
        self::assertSame([1.0, 9.0, 1.0, 9.0, 1.0, 9.0, 1.0], self::durations(hasUptime: true));
    }

    public function testWithoutAnUptimeEachJumpForwardCountsAndNoneBack(): void
    {
        self::assertSame([1.0, 9.0, 1.0, 9.0, 61.0, 1.0, 1.0], self::durations(hasUptime: false));
    }

    public function testOpenBasedirCausesNoWarning(): void
    {
        require_once __DIR__ . '/Program.php';
        $options = ['-d', 'open_basedir=' . dirname(__DIR__), '-d', 'display_errors=1'];
        self::assertSame('null', (new Program($options, 'php/free', 'echo json_encode($client->get($name));'))->said());
    }

    /** @return list<float> how long each event takes by the clock */
    private static function durations(bool $hasUptime): array
    {
        $time = (object) ['monotonic' => 5.0, 'wall' => 1e9, 'uptime' => 70.0];
        $clock = new Clock(fn () => $time->monotonic, fn () => $time->wall, fn () => $hasUptime ? $time->uptime : null);
        $durations = [];
        foreach (self::EVENTS as [$sleep, $step]) {
            $before = $clock->read();
            $time->monotonic += 1;
            $time->uptime += 1 + $sleep;
            $time->wall += 1 + $sleep + $step;
            $durations[] = $clock->read() - $before;
        }
        return $durations;
    }
}
