<?php

declare(strict_types=1);

namespace Lockstead;

use InvalidArgumentException;
use Stringable;

/**
 * The address of a node, or of a proxy in front of nodes.
 *
 * @internal
 */
final class TransportEndpoint
{
    private const PATTERN = '~^(?:(https?)://)?(\[[\da-f:.]+(?:%[\w.-]+)?]|[\w.-]+)(?::(\d{1,5}))?(/[!-\~]*)?$~iD';

    /** Scheme, authority and prefix. Two addresses are the same if this is. */
    public readonly string $url;

    /**
     * @param string $authority the host, with the port unless it is the default
     * @param string $prefix    goes before each path
     */
    private function __construct(
        public readonly bool $isSecure,
        public readonly string $authority,
        public readonly string $prefix,
    ) {
        $this->url = ($isSecure ? 'https' : 'http') . "://$authority$prefix";
    }

    public static function tryFrom(string $text): ?self
    {
        $found = [];
        if (strpbrk($text, '@?#') !== false || preg_match(self::PATTERN, $text, $found) !== 1) {
            return null;
        }
        $isSecure = strtolower($found[1]) === 'https';
        $usualPort = $isSecure ? 443 : 80;
        $host = str_contains($found[2], '%') ? $found[2] : strtolower($found[2]);
        $port = ($found[3] ?? '') === '' ? $usualPort : (int) $found[3];
        $authority = $port === $usualPort ? $host : "$host:$port";
        return $port > 65535 ? null : new self($isSecure, $authority, rtrim($found[4] ?? '', '/'));
    }

    /**
     * @param string|array<array-key, mixed> $endpoints
     *
     * @return non-empty-list<self>
     */
    public static function listFrom(#[\SensitiveParameter] string|array $endpoints): array
    {
        $text = implode(',', array_map(self::item(...), is_array($endpoints) ? $endpoints : [$endpoints]));
        if (preg_match('/\beyJ[\w.-]{32}/', $text) === 1) {
            throw new InvalidArgumentException("The endpoints can't have a JWT. Give it as the key");
        }
        // Before the split, because a password may contain a comma.
        if (str_contains($text, '@')) {
            throw new InvalidArgumentException("The endpoints can't have a user or a password. Use key instead");
        }
        $addresses = [];
        foreach (preg_split('/[\s,]+/', $text, flags: PREG_SPLIT_NO_EMPTY) ?: [] as $endpoint) {
            $address = self::tryFrom($endpoint) ?? throw new InvalidArgumentException(self::complaint($endpoint));
            $addresses[$address->url] = $address;
        }
        if ($addresses === []) {
            throw new InvalidArgumentException('endpoints or LOCKSTEAD_ENDPOINTS is empty. Give the address of a node');
        }
        return array_values($addresses);
    }

    private static function item(mixed $endpoint): string
    {
        if (is_string($endpoint) || $endpoint instanceof Stringable) {
            return (string) $endpoint;
        }
        throw new InvalidArgumentException('The endpoints must be strings, not ' . get_debug_type($endpoint));
    }

    private static function complaint(string $endpoint): string
    {
        $start = substr($endpoint, 0, strcspn($endpoint, '?#'));
        return $start !== $endpoint
            ? "The endpoint \"$start\" can't have a query or a fragment"
            : "\"$endpoint\" is not an address like http://10.0.0.1:7401"
                . ' (file:// is only for `lockstead exec` and Rust)';
    }
}
