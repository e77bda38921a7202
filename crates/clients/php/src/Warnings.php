<?php

declare(strict_types=1);

namespace Lockstead;

use Closure;

/**
 * The warnings of PHP's stream functions. They are the only account of a failure, and must not reach the program's
 * error handler, which may throw.
 *
 * @internal
 */
final class Warnings
{
    /** The first warning, which names the cause. Empty if there was none. */
    public string $first = '';

    /**
     * @template T
     *
     * @param Closure(): T $action
     *
     * @return T
     */
    public function during(Closure $action): mixed
    {
        $note = function (int $_, string $warning): bool {
            if ($this->first === '') {
                $this->first = strtr((string) preg_replace('/^\w+\(.*?\): /', '', $warning), "\n", ' ');
            }
            return true;
        };
        try {
            // A signal handler may run meanwhile. Its own errors are not ours to swallow.
            set_error_handler($note, E_WARNING | E_NOTICE);
            return $action();
        } finally {
            restore_error_handler();
        }
    }
}
