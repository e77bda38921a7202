<?php

declare(strict_types=1);

namespace Lockstead\Tests;

use Lockstead\Client;
use PHPUnit\Framework\TestCase;

/** When the release of a lost lock is tried, since PHP has no background. */
final class CleanupQueueTest extends TestCase
{
    /** Forgets a lock that has expired for the program, while the cluster counts it for ten minutes. */
    private const LOSE = 'for ($lock = $client->lock($name, ttl: 600); $lock->isHeld(); usleep(10_000)); unset($lock);';

    private Proxy $proxy;
    private string $name;

    protected function setUp(): void
    {
        require_once __DIR__ . '/Program.php';
        require_once __DIR__ . '/Proxy.php';
        $this->proxy = new Proxy();
        $this->name = 'php/' . bin2hex(random_bytes(8));
    }

    public function testAnAcquireDoesNotWaitForItsOwnLostLockIfTheOutageEndsMeanwhile(): void
    {
        $polls = [];
        $this->proxy->swallows = function (string $request) use (&$polls): bool {
            if (str_contains($request, '"ttl_ms":77000')) {
                $polls[] = json_decode(explode("\r\n\r\n", $request)[1], true);
            }
            return $polls === [] && str_starts_with($request, 'POST /v1/locks/release');
        };
        self::assertSame('held', $this->afterLoss('echo $client->with($name, fn () => "held", ttl: 77, wait: 20);'));
        self::assertSame([0, true], [$polls[0]['wait_ms'], $polls[0]['continued']]);
    }

    /** @requires extension pcntl */
    public function testNeitherAForkedChildNorTheExitReleasesALostLock(): void
    {
        $code = 'pcntl_fork() === 0 ? $client->with("$name/child", fn () => print "child") : pcntl_wait($status);';
        self::assertSame('child', $this->afterLoss($code));
        self::assertNotNull((new Client())->get($this->name));
    }

    private function afterLoss(string $code): string
    {
        $program = new Program([], $this->name, self::LOSE . $code, ['LOCKSTEAD_ENDPOINTS' => $this->proxy->url]);
        return $this->proxy->serve($program, function (string $request, string $answer): string {
            if (!str_contains($request, '"ttl_ms":600000') || !str_starts_with($answer, 'HTTP/1.1 200')) {
                return $answer;
            }
            $grant = json_decode(explode("\r\n\r\n", $answer)[1], true);
            return Proxy::rewrite($answer, 200, ['ttl_ms' => 300, 'expires_in_ms' => 300] + $grant);
        });
    }
}
