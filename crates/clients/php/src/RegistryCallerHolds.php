<?php

declare(strict_types=1);

namespace Lockstead;

use Fiber;

/**
 * The header `lockstead-holds`, which tells the leader what the caller of a waiting acquire holds. A caller is a fiber,
 * or the main program.
 *
 * @internal
 */
final class RegistryCallerHolds
{
    private const FENCES_MAX = 32;
    /** The fencing token in a word of LOCKSTEAD_EXEC, if it is above 0. */
    private const EXEC_FENCE = '/(?<!\S)\d+:\K[1-9]\d{0,18}(?!\S)/';

    public bool $hasAskedForToken = false;

    /** @var array<int, array<int, RegistryGuard>> by caller, and then by object id */
    private array $holds = [];
    /** @var array<int, int> the caller of each hold, by object id */
    private array $callers = [];
    /** @var array<int, true> the holds outside a block, by object id */
    private array $guards = [];

    public function add(RegistryGuard $hold): void
    {
        $id = spl_object_id($hold);
        $this->callers[$id] = self::caller();
        $this->guards[$id] = true;
        $this->holds[self::caller()][$id] = $hold;
    }

    public function remove(RegistryGuard $hold): void
    {
        $id = spl_object_id($hold);
        $caller = $this->callers[$id] ?? 0;
        unset($this->holds[$caller][$id], $this->guards[$id], $this->callers[$id]);
        if (empty($this->holds[$caller])) {
            unset($this->holds[$caller]);
        }
    }

    /** Notes that the lock which the caller has just taken is that of a block. */
    public function enterBlock(int $fence): void
    {
        $holds = $this->holds[self::caller()] ?? [];
        $id = array_key_last($holds);
        if ($id !== null && $holds[$id]->fence === $fence) {
            unset($this->guards[$id]);
        }
    }

    public function header(RetryCluster $cluster): string
    {
        $matches = [];
        preg_match_all(self::EXEC_FENCE, Environment::setting('EXEC'), $matches);
        $facts = array_combine($matches[0], $matches[0]);
        $guesses = [];
        $otherGuards = count($this->guards);
        foreach ($this->holds[self::caller()] ?? [] as $id => $hold) {
            $isGuard = array_key_exists($id, $this->guards);
            // The list is full, and a check of each further guard would be slow with thousands of locks.
            if ($isGuard && count($guesses) > self::FENCES_MAX) {
                continue;
            }
            // A new fiber may have the object id of one that has ended.
            if (!$hold->isHeldByThisFiber() || $cluster->isOther($hold->cluster)) {
                continue;
            }
            if ($isGuard) {
                $guesses[$hold->fence] = "{$hold->fence}?";
                $otherGuards--;
            } else {
                $facts[$hold->fence] = (string) $hold->fence;
            }
        }
        $items = $facts + $guesses;
        if ($this->hasAskedForToken || $otherGuards > 0 || count($items) > self::FENCES_MAX) {
            $items = [...array_slice($items, 0, self::FENCES_MAX), '?'];
        }
        return $items === [] ? 'none' : implode(',', $items);
    }

    private static function caller(): int
    {
        $fiber = Fiber::getCurrent();
        return $fiber === null ? 0 : spl_object_id($fiber);
    }
}
