<?php

declare(strict_types=1);

namespace Lockstead;

use InvalidArgumentException;
use Stringable;
use TypeError;

/**
 * The options of Client::using(), checked: how an acquire shares its locks, and which further ones it takes. The
 * cluster checks the ranges.
 *
 * @internal
 */
final class Sharing
{
    /** @var list<string> */
    public readonly array $also;

    /** @param string|array<array-key, mixed> $also */
    public function __construct(
        public readonly bool $shared = false,
        public readonly ?int $limit = null,
        public readonly ?int $permits = null,
        string|array $also = [],
    ) {
        if ($shared && ($limit !== null || $permits !== null)) {
            throw new InvalidArgumentException("shared can't be combined with limit or permits");
        }
        if ($permits !== null && $limit === null) {
            throw new InvalidArgumentException('permits needs a limit');
        }
        $this->also = self::namesIn('also', is_array($also) ? $also : [$also]);
    }

    /**
     * Checks a pool that is to be taken with these options.
     *
     * @param array<array-key, mixed> $pool
     *
     * @return non-empty-list<string>
     */
    public function pool(array $pool): array
    {
        if ($this->also !== []) {
            throw new InvalidArgumentException("a pool can't be combined with also");
        }
        $names = self::namesIn('the pool', $pool);
        if ($names === []) {
            throw new InvalidArgumentException('the pool is empty: it needs at least one name');
        }
        return $names;
    }

    /** @return non-empty-list<string> */
    public function names(string $first): array
    {
        return [$first, ...$this->also];
    }

    /** @return array<string, mixed> the fields of a request, without unused ones */
    public function fields(string $first): array
    {
        $locks = $this->also === [] ? ['name' => $first] : ['names' => $this->names($first)];
        $share = ['mode' => $this->shared ? 'shared' : null, 'limit' => $this->limit, 'permits' => $this->permits];
        return $locks + array_filter($share, static fn (int|string|null $value): bool => $value !== null);
    }

    /** Work that is to be done once needs a lock that has only one holder. */
    public function requireExclusive(string $option): void
    {
        if ($this->shared || $this->limit !== null) {
            throw new InvalidArgumentException("$option can't be combined with shared or limit");
        }
    }

    /** A scheduled job has one lock, and only one holder. */
    public function requireSingle(string $option): void
    {
        $this->requireExclusive($option);
        if ($this->also !== []) {
            throw new InvalidArgumentException("$option can't be combined with also");
        }
    }

    /**
     * @param array<array-key, mixed> $names
     *
     * @return list<string>
     */
    private static function namesIn(string $option, array $names): array
    {
        $check = static fn (mixed $name): string => is_string($name) || $name instanceof Stringable
            ? (string) $name
            : throw new TypeError("a name in $option must be a string, not " . get_debug_type($name));
        return array_map($check, array_values($names));
    }
}
