<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The owner of an acquire or a hold, its locks, and its share of each, in the form in which the cluster compares them.
 *
 * @internal
 */
final class Claim
{
    /** @var non-empty-list<string> sorted, because the order doesn't matter to the cluster */
    public readonly array $names;
    public readonly int $permits;
    /** An exclusive lock has one permit, and a shared one has any number. */
    public readonly int $limit;

    public function __construct(private readonly ?string $owner, string $name, Sharing $sharing)
    {
        $names = $sharing->names($name);
        sort($names, SORT_STRING);
        $this->names = $names;
        $this->permits = $sharing->permits ?? 1;
        $this->limit = $sharing->limit ?? ($sharing->shared ? PHP_INT_MAX : 1);
    }

    /** Whether the cluster gives both the same token. It never does without an owner. */
    public function sharesTokenWith(self $other): bool
    {
        return $this->owner !== null
            && $this->owner === $other->owner
            && $this->names === $other->names
            && $this->permits === $other->permits
            && $this->limit === $other->limit;
    }
}
