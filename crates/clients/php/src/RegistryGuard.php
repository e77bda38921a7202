<?php

declare(strict_types=1);

namespace Lockstead;

use Fiber;
use WeakReference;

/**
 * A guard, as the registry sees it.
 *
 * @internal
 */
abstract class RegistryGuard
{
    /** @var WeakReference<Fiber>|null the fiber that took the lock; null for the main program */
    private readonly ?WeakReference $fiber;

    public function __construct(public readonly RetryCluster $cluster, public readonly int $fence)
    {
        $fiber = Fiber::getCurrent();
        $this->fiber = $fiber === null ? null : WeakReference::create($fiber);
    }

    abstract public function validFor(): float;

    /** Notes that the token is gone, which this guard has not heard from the cluster itself. */
    abstract public function revoke(?LocksteadException $cause = null): void;

    public function isHeldByThisFiber(): bool
    {
        $current = Fiber::getCurrent();
        return ($current === null ? $this->fiber === null : $this->fiber?->get() === $current) && $this->validFor() > 0;
    }
}
