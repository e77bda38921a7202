<?php

declare(strict_types=1);

namespace Lockstead;

use Closure;
use InvalidArgumentException;
use JsonException;

/**
 * The nodes of one cluster: which of them to ask, and what to do if it doesn't answer.
 *
 * @internal
 *
 * @psalm-import-type Holder from Client
 * @psalm-type Refusal = array{code?: string, message?: string, holders?: list<Holder>, hold_off_ms?: int}
 */
final class Cluster
{
    /** How long a leader that failed isn't preferred again, even if other nodes name it. */
    private const AVOID_SECONDS = 5.0;
    /** How long a request may be unanswered at most, beyond the time for which it waits. Nodes give up after 5 s. */
    private const PATIENCE_SECONDS_MAX = 6.0;

    private readonly Http $http;
    private readonly bool $isSecure;
    /** @var list<string> the next one to ask comes first */
    private array $nodes = [];
    private ?string $leader = null;
    private ?string $id = null;
    /** @var array<string, float> */
    private array $failedAt = [];

    public function __construct(
        string $endpoints,
        public readonly float $timeout,
        #[\SensitiveParameter] string $key,
        private readonly string $ca,
    ) {
        foreach (explode(',', $endpoints) as $endpoint) {
            $this->nodes[] = self::address($endpoint)
                ?? throw new InvalidArgumentException("\"$endpoint\" is not an address like http://10.0.0.1:7401"
                    . ' (file:// is only for `lockstead exec` and Rust)');
        }
        $secure = preg_grep('/^https:/', $this->nodes);
        $this->isSecure = $secure !== [];
        if ($this->isSecure && $secure !== $this->nodes) {
            throw new InvalidArgumentException('The endpoints must be all https or all http');
        }
        if ($key !== '' && !$this->isSecure) {
            $advice = 'use https endpoints, or no key (see LOCKSTEAD_KEY)';
            throw new InvalidArgumentException("A key is only sent over https: $advice");
        }
        if ($this->isSecure && $ca !== '' && !is_readable($ca)) {
            throw new InvalidArgumentException("The certificates to trust can't be read from $ca");
        }
        $this->http = new Http(trim($key), $ca);
    }

    /** Seconds on a clock that doesn't jump. */
    public static function now(): float
    {
        return hrtime(true) / 1e9;
    }

    /**
     * Asks one node after the other until one decides.
     *
     * @param array<string, mixed>|(Closure(): array<string, mixed>)|null $body
     *     what to POST; a closure makes it anew for each try; null for a GET
     * @param float|null $until    no try begins later; by default the client's timeout from now
     * @param float      $patience for how many seconds the first tries may be unanswered, if they don't wait
     * @param float      $end      no try lasts longer
     *
     * @return array{array<string, mixed>, float} the answer, and until when the lock in it is surely held
     *
     * @throws LocksteadException
     */
    public function ask(
        string $path,
        array|Closure|null $body = null,
        ?float $until = null,
        float $patience = 1.0,
        float $end = INF,
    ): array {
        $until ??= self::now() + $this->timeout;
        /** @var bool $maybeDone whether a try that failed may have taken effect */
        [$tries, $strangers, $pause, $troubles, $maybeDone] = [0, 0, 0.05, [], false];
        do {
            $node = $this->leader ?? $this->nodes[0];
            try {
                if ($this->id === null) {
                    $this->send($node, '/livez', null, $patience);
                }
                /** @var array<string, mixed>|null $content */
                $content = $body instanceof Closure ? $body() : $body;
                $sent = self::now();
                $answer = $this->send($node, $path, $content, min($patience, $end - $sent));
                return [$answer, $sent + self::heldFor($answer)];
            } catch (UnavailableException $trouble) {
                $troubles[$node] = "$node: {$trouble->getMessage()}";
                $maybeDone = $maybeDone || $trouble->maybeDone;
                $strangers = $trouble->isStranger ? $strangers + 1 : 0;
                $this->avoid($node);
            } catch (NotHolderException $over) {
                if ($maybeDone && $path !== '/v1/locks/renew') {
                    return [[], 0.0]; // An earlier try has released or broken the lock.
                }
                throw $over;
            }
            if (++$tries % count($this->nodes) === 0) {
                $patience = min($patience * 2, self::PATIENCE_SECONDS_MAX);
                usleep(max(0, (int) (min($pause, $until - self::now()) * random_int(500_000, 1_000_000))));
                $pause = min($pause * 2, 1.0);
            }
            // There is nothing to wait for if all that answer are strangers. But whoever holds a lock goes on.
            $isHopeless = $strangers >= count($this->nodes) && $path !== '/v1/locks/renew';
        } while (self::now() < $until && !$isHopeless);
        throw new UnavailableException('No node could answer: ' . implode('; ', $troubles), $maybeDone);
    }

    /**
     * One try.
     *
     * @param array<string, mixed>|null $content
     *
     * @return array<string, mixed>
     */
    private function send(string $node, string $path, ?array $content, float $patience): array
    {
        $wait = (int) ($content['wait_ms'] ?? 0) / 1000;
        [$status, $headers, $text] = $this->http->exchange(
            $node,
            $path,
            $this->id,
            $content === null ? null : self::encode($content),
            $wait > 0 ? $wait + self::PATIENCE_SECONDS_MAX : $patience,
            $wait > 0 ? fn () => $this->checkAlive($node) : null,
        );
        $this->learn($node, $headers);
        /** @var array<string, mixed>|scalar|null $answer */
        $answer = json_decode($text, true);
        $isOfNode = isset($headers['lockstead-cluster']) || $path === '/livez';
        if ($status === 200 && $isOfNode && is_array($answer)) {
            return $answer;
        }
        /** @var Refusal $error */
        $error = is_array($answer) ? $answer['error'] ?? [] : [];
        $code = $error['code'] ?? '';
        $message = $error['message'] ?? "HTTP $status, but not from a Lockstead node";
        $isStranger = $code === '' && $status < 500; // A proxy may lack its nodes for a while.
        if ($isStranger || $status >= 500 || $status === 408) {
            $isNothingDone = in_array($code, ['no_leader', 'catching_up', 'overloaded', 'request_timeout'], true);
            throw new UnavailableException($message, $content !== null && !$isNothingDone, $isStranger);
        }
        throw match (true) {
            // A restored cluster grants nothing for a while, and nobody holds the lock.
            $code === 'done', $code === 'held' && !isset($error['hold_off_ms']) =>
                new HeldException($message, $code, $error['holders'] ?? []),
            $code === 'not_holder' => new NotHolderException($message, $code),
            default => new RefusedException($message, $code),
        };
    }

    /** Throws if a node hangs. A request that waits there would not show it. */
    private function checkAlive(string $node): void
    {
        try {
            $this->send($node, '/livez', null, 1.0);
        } catch (UnavailableException $trouble) {
            throw new UnavailableException("it stopped answering during the wait: {$trouble->getMessage()}", true);
        }
    }

    /** @param array<string, string> $headers */
    private function learn(string $node, array $headers): void
    {
        $id = $headers['lockstead-cluster'] ?? $this->id;
        $this->id ??= $id;
        if ($id !== $this->id) {
            $message = "$node belongs to cluster $id, and the nodes before to {$this->id}. Check the endpoints.";
            throw new RefusedException($message, 'wrong_cluster');
        }
        $leader = self::address($headers['lockstead-leader'] ?? '');
        $hasFailed = self::now() - ($this->failedAt[$leader ?? ''] ?? -INF) <= self::AVOID_SECONDS;
        if ($leader !== null && !$hasFailed && $this->mayFollow($leader)) {
            $this->leader = $leader;
        }
    }

    /**
     * Whoever asks for https must not be led away from it. And only an own CA vouches for any node: everybody gets a
     * certificate from the others.
     */
    private function mayFollow(string $leader): bool
    {
        $isTrusted = !$this->isSecure || $this->ca !== '' || in_array($leader, $this->nodes, true);
        return $isTrusted && str_starts_with($leader, $this->isSecure ? 'https:' : 'http:');
    }

    private function avoid(string $node): void
    {
        $this->failedAt[$node] = self::now();
        if ($this->leader === $node) {
            $this->leader = null;
        }
        if ($this->nodes[0] === $node) {
            $this->nodes = [...array_slice($this->nodes, 1), $node];
        }
    }

    private static function address(string $text): ?string
    {
        $found = [];
        $isAddress = preg_match('~^(?:(https?)://)?([^\s/@]+)/?$~', trim($text), $found) === 1;
        return $isAddress ? ($found[1] ?: 'http') . "://$found[2]" : null;
    }

    /** @param array<string, mixed> $content */
    private static function encode(array $content): string
    {
        try {
            return json_encode($content, JSON_THROW_ON_ERROR);
        } catch (JsonException) {
            throw new RefusedException('Names, owners and labels must be UTF-8', 'invalid_json');
        }
    }

    /**
     * For how many seconds after the request was sent a lock is surely held, whatever the clocks do.
     *
     * @param array<string, mixed> $answer
     */
    private static function heldFor(array $answer): float
    {
        $waited = (int) ($answer['waited_ms'] ?? 0);
        $margin = max(10, (int) ($answer['ttl_ms'] ?? 0) / 100 + $waited / 1000);
        return ($waited + (int) ($answer['expires_in_ms'] ?? 0) - $margin) / 1000;
    }
}
