<?php

declare(strict_types=1);

namespace Lockstead;

use Fiber;

/**
 * The warning for an acquire that waits for a lock which its own fiber holds. The main program counts as a fiber.
 *
 * @internal
 */
final class AcquireSelfWait
{
    private bool $isChecked = false;

    public function __construct(private readonly RetryCluster $cluster, private readonly Terms $terms)
    {
    }

    /** Call this before each try. It checks only once, as soon as the client knows its cluster. */
    public function check(): void
    {
        if ($this->isChecked || $this->terms->wait <= 0 || $this->cluster->id === null) {
            return;
        }
        $this->isChecked = true;
        if (Registry::current()->isNested($this->cluster, $this->terms->claim)) {
            return;
        }
        $pool = $this->terms->pool;
        $filled = array_values(array_filter($this->terms->wantedNames(), $this->isInOwnWay(...)));
        if ($filled === [] || count($filled) < count($pool)) {
            return;
        }
        $who = Fiber::getCurrent() === null ? 'process' : 'fiber';
        $held = "\"$filled[0]\" is already held by this $who, which now waits for itself";
        $this->cluster->log->alert(
            $pool === []
                ? "the lock $held; give both calls the same owner and terms to nest them"
                : "every lock of the pool with $held",
        );
    }

    private function isInOwnWay(string $name): bool
    {
        [$taken, $limit] = [0, $this->terms->claim->limit];
        foreach (Registry::current()->grantsOf($name) as $grant) {
            $own = array_filter($grant->guards, static fn (RegistryGuard $guard): bool => $guard->isHeldByThisFiber());
            if ($own !== [] && $this->cluster->isSame($grant->cluster)) {
                $taken += $grant->claim->permits;
                $limit = min($limit, $grant->claim->limit);
            }
        }
        return $taken > 0 && $taken + $this->terms->claim->permits > $limit;
    }
}
