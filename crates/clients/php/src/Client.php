<?php

declare(strict_types=1);

namespace Lockstead;

use Generator;
use Throwable;

/**
 * Locks from a Lockstead cluster. All times are in seconds.
 *
 * A call that doesn't do what it should throws one of four exceptions: HeldException, NotHolderException,
 * RefusedException or UnavailableException. All of them are LocksteadExceptions.
 *
 * The arrays that it returns are those of the HTTP interface. PHPStan, Psalm and Mago read their types from here.
 *
 * @psalm-type Holder = array{
 *     fence: int,
 *     owner: string|null,
 *     key: string|null,
 *     mode: 'exclusive'|'shared',
 *     acquired_at: string,
 *     expires_in_ms: int,
 *     metadata: array<string, string>,
 *     cooldown: array{why: 'expired'|'broken', reason: string|null}|null,
 *     done: bool
 * }
 * @psalm-type Waiter = array{owner: string|null, waiting_ms: int, metadata: array<string, string>}
 * @psalm-type HeldLock = array{name: string, holders: list<Holder>}
 * @psalm-type LockState = array{name: string, holders: list<Holder>, waiters: list<Waiter>}
 * @psalm-type BrokenLock = array{name: string, fence: int, free_in_ms: int}
 * @psalm-type Grant = array{token: string, fence: int, ttl_ms: int}
 */
class Client
{
    /** Proxies close connections that are silent for a minute, so a longer wait becomes several requests. */
    private const WAIT_SECONDS_MAX = 50.0;
    private const LABEL_BYTES_MAX = 256;

    private readonly Cluster $cluster;

    /**
     * Connects to nothing yet.
     *
     * @param string|null $endpoints nodes of one cluster, as in "http://10.0.0.1:7401,http://10.0.0.2:7401"; they are
     *                               all http or all https; by default LOCKSTEAD_ENDPOINTS of the environment, or else
     *                               http://127.0.0.1:7401
     * @param float       $timeout   how long a call goes on trying if no node can answer, beyond the time for which it
     *                               waits
     * @param string|null $key       what https nodes may want to let you in; by default LOCKSTEAD_KEY of the
     *                               environment
     * @param string|null $ca        a PEM file with the certificates to trust, in place of those of the system; by
     *                               default LOCKSTEAD_CA of the environment
     */
    public function __construct(
        ?string $endpoints = null,
        float $timeout = 10,
        #[\SensitiveParameter] ?string $key = null,
        ?string $ca = null,
    ) {
        $endpoints ??= getenv()['LOCKSTEAD_ENDPOINTS'] ?? 'http://127.0.0.1:7401';
        $key ??= (string) getenv('LOCKSTEAD_KEY');
        $ca ??= (string) getenv('LOCKSTEAD_CA');
        $this->cluster = new Cluster($endpoints, $timeout, $key, $ca);
    }

    /**
     * Holds a lock while $work runs, and returns what $work returns. Call renew() on the lock between the steps.
     *
     * @template T
     *
     * @param callable(Lock): T     $work
     * @param array<string, string> $labels
     * @param float                 $keep   for work that is to be done once in this time: if it succeeds, nobody else
     *                                      gets the lock until then; see Lock::keep()
     *
     * @return T
     *
     * @throws NotHolderException if the lock was lost meanwhile: the work may have overlapped with somebody else's
     *
     * @see Client::lock() about the options
     */
    public function with(
        string $name,
        callable $work,
        float $ttl = 30,
        float $wait = 0,
        ?string $owner = null,
        float $delay = 0,
        array $labels = [],
        float $keep = 0,
    ): mixed {
        $lock = $this->lock($name, $ttl, $wait, $owner, $delay, $labels, $keep > 0);
        try {
            $result = $work($lock);
        } catch (Throwable $failure) {
            try {
                $lock->release();
            } catch (LocksteadException) {
                // The failure says more.
            }
            throw $failure;
        }
        try {
            $lock->keep($keep);
        } catch (UnavailableException $trouble) {
            if ($keep > 0) {
                throw $trouble;
            }
            // The work is done, and the TTL ends the lock.
        }
        return $result;
    }

    /**
     * Takes a lock, to be renewed and released by the object returned.
     *
     * @param float                 $ttl    how long the lock outlasts its last renewal
     * @param float                 $wait   how long to wait if somebody else has the lock; INF waits for ever
     * @param string|null           $owner  if this owner has the lock already, take it over; two programs with the same
     *                                      owner both get the lock
     * @param float                 $delay  how much longer the lock stays taken after it has expired or was broken, so
     *                                      that what you began can end
     * @param array<string, string> $labels tell others who has the lock, and why, in up to 256 bytes each; `host`,
     *                                      `pid` and `program` are there unless you set them
     * @param bool                  $unlessDone for work that is to be done once, and ends with Lock::keep(): throw a
     *                                      HeldException as soon as somebody has done it
     */
    public function lock(
        string $name,
        float $ttl = 30,
        float $wait = 0,
        ?string $owner = null,
        float $delay = 0,
        array $labels = [],
        bool $unlessDone = false,
    ): Lock {
        [$grant, $deadline] = $this->take($name, $ttl, $wait, $owner, $delay, $labels, $unlessDone);
        return new Lock($this->cluster, $name, $grant['token'], $grant['fence'], $grant['ttl_ms'] / 1000, $deadline);
    }

    /** Takes a lock, and returns the token for renew() and release(). Nothing renews the lock by itself. */
    public function acquire(string $name, float $ttl = 30, float $wait = 0): string
    {
        return $this->take($name, $ttl, $wait)[0]['token'];
    }

    /** Takes a lock if it is free, and renews it if this owner has it already: then the token is the same. */
    public function acquireAs(string $name, string $owner, float $ttl = 30): string
    {
        return $this->take($name, $ttl, owner: $owner)[0]['token'];
    }

    /** Renews a lock, by its own TTL unless you give one. A renewal never shortens a lock. */
    public function renew(string $name, string $token, ?float $ttl = null): void
    {
        $ttlMs = $ttl === null ? null : self::milliseconds($ttl);
        $this->cluster->ask('/v1/locks/renew', ['name' => $name, 'token' => $token, 'ttl_ms' => $ttlMs]);
    }

    /** Frees a lock. */
    public function release(string $name, string $token): void
    {
        $this->cluster->ask('/v1/locks/release', ['name' => $name, 'token' => $token]);
    }

    /**
     * Says who holds a lock and who waits for it: `holders` and `waiters` as in the HTTP interface.
     *
     * @return LockState|null null if nobody does
     */
    public function get(string $name): ?array
    {
        try {
            /** @var LockState */
            return $this->cluster->ask('/v1/locks/get?name=' . rawurlencode($name))[0];
        } catch (RefusedException $refusal) {
            return $refusal->errorCode === 'not_held' ? null : throw $refusal;
        }
    }

    /**
     * Lists the locks that are held and whose names begin with a text: `name` and `holders` as in the HTTP interface.
     *
     * @return Generator<int, HeldLock> in the order of their names, read from the cluster as you go on
     */
    public function list(string $prefix = ''): Generator
    {
        $path = '/v1/locks/list?limit=1000&prefix=' . rawurlencode($prefix);
        $after = '';
        while ($after !== null) {
            /** @var array{locks: list<HeldLock>, next: string|null} $page */
            $page = $this->cluster->ask("$path&after=" . rawurlencode($after))[0];
            // `yield from` would repeat the keys on each page, and iterator_to_array() would lose locks.
            foreach ($page['locks'] as $lock) {
                yield $lock;
            }
            $after = $page['next'];
        }
    }

    /**
     * Takes a lock away from a holder that hangs. Nobody else gets it while that holder may still count on it.
     *
     * @param int    $fence        the fence of the hold to end, from get() or list()
     * @param string $reason       why; everybody who looks at the lock sees it
     * @param bool   $holderIsDead free the lock at once; if its holder still runs, two programs have the lock
     *
     * @return BrokenLock `free_in_ms` says when somebody else can get the lock
     */
    public function breakLock(string $name, int $fence, string $reason, bool $holderIsDead = false): array
    {
        $request = ['name' => $name, 'fence' => $fence, 'reason' => $reason, 'holder_is_dead' => $holderIsDead];
        $answer = $this->cluster->ask('/v1/admin/locks/break', $request)[0];
        // If the answer was lost, and the lock is free when the cluster is asked again, there is no other.
        /** @var BrokenLock */
        return $answer + ['name' => $name, 'fence' => $fence, 'free_in_ms' => 0];
    }

    /**
     * @param array<string, string> $labels
     *
     * @return array{Grant, float} the grant, and until when the lock is surely held
     */
    private function take(
        string $name,
        float $ttl,
        float $wait = 0,
        ?string $owner = null,
        float $delay = 0,
        array $labels = [],
        bool $unlessDone = false,
    ): array {
        $start = Cluster::now();
        $until = $start + $wait + $this->cluster->timeout;
        $terms = [
            'name' => $name,
            'ttl_ms' => self::milliseconds($ttl),
            'owner' => $owner,
            'delay_ms' => self::milliseconds($delay),
            'metadata' => self::withProgram($labels),
            'unless_done' => $unlessDone,
        ];
        $requestId = bin2hex(random_bytes(16));
        $request = static function () use ($terms, &$requestId, $start, $wait): array {
            $waited = Cluster::now() - $start;
            return $terms + [
                'request_id' => $requestId,
                'wait_ms' => self::milliseconds(max(0, min($wait - $waited, self::WAIT_SECONDS_MAX))),
                'queued_ms' => self::milliseconds($waited),
            ];
        };
        while (true) {
            $isLastRequest = $start + $wait - Cluster::now() <= self::WAIT_SECONDS_MAX;
            try {
                [$grant, $deadline] = $this->cluster->ask('/v1/locks/acquire', $request, $until);
            } catch (LocksteadException $refusal) {
                if ($refusal->errorCode === 'held' && !$isLastRequest) {
                    continue;
                }
                throw $refusal;
            }
            if ($deadline > Cluster::now()) {
                /** @var Grant $grant */
                return [$grant, $deadline];
            }
            if (Cluster::now() > $until) {
                throw new UnavailableException('The answer came after the TTL was over. Use a longer one.', false);
            }
            $requestId = bin2hex(random_bytes(16));
        }
    }

    /**
     * The labels of a lock: which program has it, unless the caller's own say that.
     *
     * @param array<string, string> $labels
     *
     * @return array<string, string>
     */
    private static function withProgram(array $labels): array
    {
        $program = array_key_exists('SCRIPT_FILENAME', $_SERVER) ? basename($_SERVER['SCRIPT_FILENAME']) : '';
        $labels += ['host' => (string) gethostname(), 'pid' => (string) getmypid(), 'program' => $program];
        $cut = array_map(static fn (string $text): string => substr($text, 0, self::LABEL_BYTES_MAX), $labels);
        // JSON leaves out the character that was cut in two.
        $flags = JSON_INVALID_UTF8_IGNORE | JSON_THROW_ON_ERROR;
        return array_map(static fn (string $text): string => (string) json_decode(json_encode($text, $flags)), $cut);
    }

    private static function milliseconds(float $seconds): int
    {
        return (int) round(min($seconds * 1000, 2 ** 53));
    }
}
