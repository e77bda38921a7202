<?php

declare(strict_types=1);

namespace Lockstead;

use Closure;

/**
 * An action that runs when this object is destroyed. Unlike a `finally` block, it also runs on exit().
 *
 * @internal
 */
final class Finalizer
{
    /** @param Closure(): void $action */
    public function __construct(private readonly Closure $action)
    {
    }

    public function __destruct()
    {
        ($this->action)();
    }
}
