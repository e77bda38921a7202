<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * A cancel or a release whose answer no caller needs. It is safe to repeat at any time.
 *
 * @internal
 */
final class CleanupTask
{
    public readonly float $since;

    /**
     * @param array<string, mixed> $body
     * @param list<string>         $names the locks that it may free
     */
    public function __construct(
        public readonly string $path,
        public readonly array $body,
        private readonly array $names,
    ) {
        $this->since = Clock::now();
    }

    /** @param list<string> $names */
    public function mayFree(array $names): bool
    {
        return array_intersect($this->names, $names) !== [];
    }
}
