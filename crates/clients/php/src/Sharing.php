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
        $this->also = array_map(self::name(...), is_array($also) ? array_values($also) : [$also]);
    }

    /** @return non-empty-list<string> */
    public function names(string $first): array
    {
        return [$first, ...$this->also];
    }

    /** @return array<string, mixed> the fields of a request, without unused ones, because older nodes refuse them */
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

    private static function name(mixed $name): string
    {
        return is_string($name) || $name instanceof Stringable
            ? (string) $name
            : throw new TypeError('a name in also must be a string, not ' . get_debug_type($name));
    }
}
