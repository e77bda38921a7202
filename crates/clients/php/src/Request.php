<?php

declare(strict_types=1);

namespace Lockstead;

use Closure;
use JsonException;

/**
 * What a call asks, and how much time it has.
 *
 * @internal
 */
final class Request
{
    public const LIVEZ = '/livez';
    public const ACQUIRE = '/v1/locks/acquire';
    public const RENEW = '/v1/locks/renew';
    public const RELEASE = '/v1/locks/release';
    public const CANCEL = '/v1/locks/cancel';
    public const BREAK = '/v1/admin/locks/break';
    public const DECLARE = '/v1/jobs/declare';
    public const JOB = '/v1/jobs/get?name=';

    /** A lock can't be held for less. */
    public const TTL_SECONDS_MIN = 0.1;
    /** Nodes give up after 5 s, so a try that is older than this is unlikely to be answered. */
    public const TRY_TIMEOUT_SECONDS = 6.0;

    /**
     * @param array<string, mixed>|(Closure(): array<string, mixed>)|null $body
     *     what to POST; a closure makes it anew for each try; null for a GET
     * @param float $until      no try begins later
     * @param float $hedgeDelay after how many seconds without an answer a second try begins
     * @param bool  $isOfGuard  a lock is lost at `$until`: the call ends then, and no failure ends it sooner
     * @param bool  $isBrief    the call ends at `$until`, because its caller doesn't need the answer
     * @param string|null $holds the header `lockstead-holds`
     */
    public function __construct(
        public readonly string $path,
        private readonly array|Closure|null $body,
        public readonly float $until,
        public readonly float $hedgeDelay = 1.0,
        public readonly bool $isOfGuard = false,
        public readonly bool $isBrief = false,
        public readonly ?string $holds = null,
    ) {
    }

    /**
     * @return array{string|null, float} the body for a try that begins now, and for how many seconds it may wait
     *
     * @throws RefusedException
     */
    public function content(): array
    {
        /** @var array<string, mixed>|null $fields */
        $fields = $this->body instanceof Closure ? ($this->body)() : $this->body;
        try {
            $json = $fields === null ? null : json_encode($fields, JSON_THROW_ON_ERROR);
        } catch (JsonException) {
            throw new RefusedException('Names, owners and labels must be UTF-8', 'invalid_json');
        }
        return [$json, (int) ($fields['wait_ms'] ?? 0) / 1000];
    }
}
