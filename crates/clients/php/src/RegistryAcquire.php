<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * An acquire in flight, as the registry sees it.
 *
 * @internal
 */
final class RegistryAcquire
{
    /** @var array<array-key, true> the tokens that this process has released or lost during the request */
    public array $revoked = [];
    /** False if the caller gets a bare token. */
    public bool $isForLock = false;

    public function __construct(public readonly RetryCluster $cluster, public readonly Claim $claim)
    {
    }
}
