<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The cluster's limit on how long a lock can be kept. It is checked before the work: a job that is done, but can't be
 * marked as done, would run again on every other machine.
 *
 * @internal
 */
final class GuardKeep
{
    /** The longest keep that the cluster has allowed. */
    private float $allowed = 0.0;

    public function __construct(private readonly RetryCluster $cluster)
    {
    }

    /**
     * Asks the cluster with a token that holds nothing. The length is judged before the token.
     *
     * @param float $wait how much longer than the client's timeout this may take
     *
     * @throws RefusedException     if the cluster keeps no lock for so long
     * @throws UnavailableException
     */
    public function check(string $name, float $keep, float $wait): void
    {
        if ($keep < Request::TTL_SECONDS_MIN || $keep <= $this->allowed) {
            return;
        }
        $ttlMs = Seconds::toMilliseconds($keep);
        $body = ['name' => $name, 'token' => str_repeat('0', 32), 'ttl_ms' => $ttlMs, 'done' => true];
        $request = new Request(Request::RENEW, $body, Clock::now() + $wait + $this->cluster->timeout);
        try {
            $answer = (new RetryLoop($this->cluster, $request))->run();
        } catch (UnavailableException $error) {
            throw new UnavailableException($error->getMessage(), false, $error->isStranger);
        }
        if ($answer->code === 'invalid_ttl') {
            throw self::refusal($keep, $answer);
        }
        // The acquire meets any other refusal too.
        if ($answer->code === 'not_holder') {
            $this->allowed = $keep;
        }
    }

    /** The longest TTL that an `invalid_ttl` error allows, in milliseconds. */
    public static function maximumMs(Answer $refusal): ?int
    {
        $maximumMs = $refusal->int('max');
        return $maximumMs > 0 ? $maximumMs : null;
    }

    public static function refusal(float $keep, Answer $refusal): RefusedException
    {
        $maximumMs = self::maximumMs($refusal);
        $limit = $maximumMs === null ? 'shorter' : 'at most ' . ($maximumMs / 1000) . ' s';
        $advice = 'Use a shorter keep, or start the nodes with a higher --ttl-max-ms';
        return new RefusedException("keep is $keep s, but a ttl in this cluster is $limit. $advice", 'invalid_ttl');
    }
}
