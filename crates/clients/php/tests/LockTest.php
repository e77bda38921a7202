<?php

declare(strict_types=1);

namespace Lockstead\Tests;

use DomainException;
use Generator;
use Lockstead\Client;
use Lockstead\NotHolderException;
use Lockstead\RefusedException;
use PHPUnit\Framework\TestCase;

/**
 * What the tests that all clients share can't see. With a cluster at LOCKSTEAD_ENDPOINTS, run
 * `phpunit --bootstrap autoload.php tests`.
 */
final class LockTest extends TestCase
{
    private Client $client;
    private string $name;

    protected function setUp(): void
    {
        $this->client = new Client();
        $this->name = 'php/' . bin2hex(random_bytes(8));
    }

    public function testWithReturnsWhatTheWorkReturnsAndFreesTheLock(): void
    {
        self::assertSame('done', $this->client->with($this->name, fn () => 'done'));
        self::assertNull($this->client->get($this->name));
    }

    public function testAnAcquireDoesNotCheckEachLockThatItsCallerHolds(): void
    {
        require_once __DIR__ . '/Program.php';
        // The client finds this function before the global one.
        $clock = 'namespace Lockstead; function hrtime($asNumber) { $GLOBALS["reads"]++; return \hrtime($asNumber); }';
        $program = new Program([], $this->name, "\$reads = 0; eval('$clock');" . '
            $locks = array_map(fn (int $number) => $client->lock("$name/$number", ttl: 600), range(1, 300));
            $reads = 0;
            $client->with($name, fn () => null, wait: 60);
            echo $reads;
        ');
        self::assertThat((int) $program->said(), self::logicalAnd(self::greaterThan(0), self::lessThan(300)));
    }

    public function testAWaitThatIsOverBeforeItsFirstRequestIsRefusedOnce(): void
    {
        require_once __DIR__ . '/Program.php';
        require_once __DIR__ . '/Proxy.php';
        $this->client->acquire($this->name, ttl: 600);
        $code = 'try { $client->lock($name, wait: 1e-6); } catch (Lockstead\HeldException) { echo "held"; }';
        $proxy = new Proxy();
        $program = new Program([], $this->name, $code, ['LOCKSTEAD_ENDPOINTS' => $proxy->url]);
        $refusals = 0;
        $said = $proxy->serve($program, function (string $request, string $answer) use (&$refusals): string {
            $refusals += (int) str_starts_with($request, 'POST /v1/locks/acquire');
            return $answer;
        });
        self::assertSame(['held', 1], [$said, $refusals]);
    }

    public function testAKeepThatIsOverReleasesTheLock(): void
    {
        $this->client->lock($this->name)->keep(-0.5);
        self::assertNull($this->client->get($this->name));
    }

    public function testAGeneratorIsRefusedAsWork(): void
    {
        $this->expectExceptionMessage('generator');
        $work = function () {
            yield 1;
        };
        $this->client->with($this->name, $work, keep: 60);
    }

    public function testWithPassesAFailureOfTheWorkOnAsItIsAndFreesTheLock(): void
    {
        $failure = new DomainException();
        try {
            $this->client->with($this->name, fn () => throw $failure);
            self::fail('nothing was thrown');
        } catch (DomainException $caught) {
            self::assertSame([$failure, null], [$caught, $caught->getPrevious()]);
        }
        self::assertNull($this->client->get($this->name));
    }

    public function testAProgramThatExitsFreesItsLock(): void
    {
        self::assertSame('held', $this->runProgram('exit($lock->isHeld() ? "held" : "not held");'));
        self::assertNull($this->client->get($this->name));
    }

    /** @requires extension pcntl */
    public function testAForkedChildDoesNotHoldTheLockOfItsParent(): void
    {
        $said = $this->runProgram('
            if (pcntl_fork() === 0) {
                exit($lock->isHeld() ? "child: held" : "child: not held");
            }
            pcntl_wait($status);
            echo $client->get($lock->name) === null ? ", parent: not held" : ", parent: held";
        ');
        self::assertSame('child: not held, parent: held', $said);
    }

    public function testAKeepThatIsTooLongKeepsTheLockForAsLongAsTheClusterAllows(): void
    {
        try {
            $this->client->lock($this->name)->keep(6 * 86400);
            self::fail('nothing was thrown');
        } catch (RefusedException $refusal) {
            self::assertStringContainsString('--ttl-max-ms', $refusal->getMessage());
        }
        $holder = $this->client->get($this->name)['holders'][0];
        self::assertSame([true, 23], [$holder['done'], intdiv($holder['expires_in_ms'] - 1, 3_600_000)]);
    }

    public function testTheLoggerHearsOnceOfALostLockAndOfAForgottenOne(): void
    {
        $logger = new class {
            public array $lines = [];

            public function __call(string $level, array $arguments): void
            {
                $this->lines[$level][] = $arguments[0];
            }
        };
        $client = new Client(logger: $logger);
        $lock = $client->lock($this->name, ttl: 600);
        $client->release($this->name, $lock->token);
        try {
            $lock->release();
        } catch (NotHolderException) {
            self::assertSame('not_holder', $lock->lostReason());
        }
        $client->lock($this->name, ttl: 600);
        self::assertCount(2, $logger->lines['warning']);
        self::assertStringContainsString('ended elsewhere in this program', $logger->lines['warning'][0]);
        self::assertStringContainsString('still held', $logger->lines['warning'][1]);
        self::assertStringNotContainsString($lock->token, json_encode($logger->lines));
    }

    public function testASubclassMayOverrideMethodsWithFloatDurations(): void
    {
        $client = new class extends Client {
            public function acquire(string $name, float $ttl = 30, float $wait = 0): string
            {
                return 'fake';
            }

            public function watch(string $name, bool $renewals = false, ?string $after = null): Generator
            {
                yield 'fake';
            }
        };
        self::assertSame('fake', $client->acquire($this->name));
        self::assertSame('fake', $client->using(limit: 4)->acquire($this->name));
        self::assertSame('fake', $client->watching(outages: true)->watch($this->name)->current());
    }

    public function testNoDumpAndNoErrorShowsTheKey(): void
    {
        $client = new Client('https://127.0.0.1:1', key: 'lsk_secret');
        self::assertStringNotContainsString('lsk_', print_r($client, true) . var_export($client, true));
        $this->expectExceptionMessageMatches('/^(?!.*lsk_).*https/');
        new Client('http://127.0.0.1:1', key: 'lsk_secret');
    }

    /** Runs code that has a `$client` and holds a `$lock`, and returns what it prints. */
    private function runProgram(string $code): string
    {
        $code = 'require "autoload.php";'
            . '$client = new Lockstead\Client();'
            . '$lock = $client->lock($argv[1]);'
            . $code;
        $process = proc_open([PHP_BINARY, '-r', $code, $this->name], [1 => ['pipe', 'w']], $pipes, dirname(__DIR__));
        $said = (string) stream_get_contents($pipes[1]);
        proc_close($process);
        return $said;
    }
}
