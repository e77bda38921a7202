<?php

declare(strict_types=1);

namespace Lockstead;

use Closure;
use Fiber;
use Generator;
use InvalidArgumentException;
use ReflectionException;
use ReflectionGenerator;

/**
 * The check that work has been done and not just returned, before its success is recorded.
 *
 * The client runs none of these itself: it knows neither the program's event loop nor what a generator expects back.
 *
 * @internal
 */
final class JobsOutcome
{
    /** @throws InvalidArgumentException if what the work has returned is still to run, or has failed */
    public static function requireDone(mixed $result): void
    {
        if (!is_array($result)) {
            self::check($result);
            return;
        }
        /** @var mixed $part */
        foreach ($result as $part) {
            // A closure in an array is more likely a callback among data than work.
            if (!$part instanceof Closure) {
                self::check($part);
            }
        }
    }

    private static function check(mixed $result): void
    {
        $advice = match (true) {
            !is_object($result) => null,
            $result instanceof Closure => 'Call it',
            $result instanceof Generator => self::hasEnded($result) ? null : 'Iterate over it',
            $result instanceof Fiber => $result->isTerminated() ? null : 'Run it to its end',
            is_a($result, 'Amp\Future'), is_a($result, 'Amp\Promise') => 'Await it',
            method_exists($result, 'then') => self::isFulfilled($result) ? null : 'Wait for it',
            default => null,
        };
        if ($advice !== null) {
            throw new InvalidArgumentException(
                'work has returned a ' . get_debug_type($result) . ', which may not have run, so no success is '
                . "recorded. $advice inside the work, and return something else",
            );
        }
    }

    /** Generator::valid() would run the generator up to its first yield. */
    private static function hasEnded(Generator $generator): bool
    {
        try {
            (new ReflectionGenerator($generator))->getExecutingLine();
            return false;
        } catch (ReflectionException) {
            return true;
        }
    }

    /** The promises of Guzzle and HTTPlug tell their state. Those of ReactPHP don't. */
    private static function isFulfilled(object $promise): bool
    {
        $state = [$promise, 'getState'];
        return is_callable($state) && $state() === 'fulfilled';
    }
}
