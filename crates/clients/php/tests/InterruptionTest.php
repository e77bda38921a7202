<?php

declare(strict_types=1);

namespace Lockstead\Tests;

use Lockstead\Client;
use PHPUnit\Framework\TestCase;

/**
 * Fatal errors, signals and forks.
 *
 * @requires extension pcntl
 */
final class InterruptionTest extends TestCase
{
    private const HANDLERS = [
        'exit(0);',
        'throw new RuntimeException("interrupted");',
        'trigger_error("fatal", E_USER_ERROR);',
    ];

    private Client $client;
    private string $name;

    protected function setUp(): void
    {
        require_once __DIR__ . '/Program.php';
        require_once __DIR__ . '/Proxy.php';
        $this->client = new Client();
        $this->name = 'php/' . bin2hex(random_bytes(8));
    }

    public function testAFatalErrorGivesTheLockBack(): void
    {
        $jobs = [
            'str_repeat("x", 20 << 20);' => 'Allowed memory size',
            'for ($all = null; true; $all = [$all, str_repeat("x", 500)]);' => 'Allowed memory size',
            'while (true) { $GLOBALS["all"][random_int(0, 99)][] = new stdClass(); }' => 'Allowed memory size',
            'set_time_limit(1); while (true);' => 'Maximum execution time',
        ];
        $start = 'ini_set("memory_limit", "8M");';
        foreach ($jobs as $job => $error) {
            $code = "$start \$client->with(\$name, function () { $job }, ttl: 600, keep: 600);";
            self::assertStringContainsString($error, (new Program([], $this->name, $code))->said());
            self::assertNull($this->client->get($this->name), $job);
        }
    }

    public function testShutdownFunctionsStillHaveTheLockAfterAFatalError(): void
    {
        $program = new Program([], $this->name, '
            register_shutdown_function(fn () => @trigger_error("this replaces the last error"));
            $lock = $client->lock($name, ttl: 600);
            register_shutdown_function(fn () => exit($client->get($name) === null ? "free" : "still held"));
            ini_set("memory_limit", "8M");
            str_repeat("x", 20 << 20);
        ');
        self::assertStringEndsWith('still held', $program->said());
        self::assertNull($this->client->get($this->name));
    }

    public function testWorkThatASignalHandlerEndsIsNotDone(): void
    {
        foreach (self::HANDLERS as $handler) {
            $work = 'function () { echo "begun"; posix_kill(getmypid(), SIGTERM); sleep(30); }';
            $code = self::onSignal($handler) . "\$client->with(\$name, $work, ttl: 600, keep: 600);";
            self::assertStringStartsWith('begun', (new Program([], $this->name, $code))->said());
            self::assertNull($this->client->get($this->name), $handler);
        }
    }

    public function testAnInterruptedAcquireGivesBackAGrantThatItHasNotSeen(): void
    {
        foreach (self::HANDLERS as $handler) {
            $code = self::onSignal($handler) . '$client->lock($name, ttl: 600, wait: 60);';
            $this->signalAfter('POST /v1/locks/acquire', $code);
            self::assertNull($this->client->get($this->name), $handler);
        }
    }

    public function testAnAcquireThatIsInterruptedBeforeItWaitsGivesUpItsPlace(): void
    {
        $this->client->acquire($this->name, ttl: 600);
        foreach (self::HANDLERS as $handler) {
            $proxy = new Proxy();
            $code = self::onSignal($handler) . '$client->lock($name, wait: 60);';
            $program = new Program([], $this->name, $code, ['LOCKSTEAD_ENDPOINTS' => $proxy->url]);
            $places = [];
            $proxy->swallows = function (string $request) use ($program, &$places): bool {
                $isPoll = str_contains($request, '"wait_ms":5000');
                if ($isPoll) {
                    $places[] = count($this->client->get($this->name)['waiters']);
                    $program->signal(SIGTERM);
                }
                return $isPoll;
            };
            $proxy->serve($program);
            $places[] = count($this->client->get($this->name)['waiters']);
            self::assertSame([1, 0], $places, $handler);
        }
    }

    public function testAnInterruptedAcquireLeavesTheLockOfAnOwner(): void
    {
        $code = self::onSignal('exit;') . '$client->lock($name, ttl: 600, wait: 60, owner: "me");';
        self::assertSame(1, $this->signalAfter('POST /v1/locks/acquire', $code));
        self::assertNotNull($this->client->get($this->name));
    }

    public function testAnInterruptedReleaseIsRepeated(): void
    {
        foreach (self::HANDLERS as $handler) {
            $code = self::onSignal($handler) . '$client->with($name, fn () => null, ttl: 600);';
            self::assertGreaterThan(1, $this->signalAfter('POST /v1/locks/release', $code), $handler);
        }
    }

    public function testASignalHandlerMayCallTheClientInTheMiddleOfAnotherCall(): void
    {
        $code = '$lock = $client->lock($name, ttl: 600);'
            . self::onSignal('$GLOBALS["lock"]->release();')
            . '$client->get("$name/other"); posix_kill(getmypid(), SIGKILL);';
        $this->signalAfter('GET /v1/locks/get', $code);
        self::assertNull($this->client->get($this->name));
    }

    public function testAForkedChildHasItsOwnConnectionsAndItsFatalErrorReleasesNothing(): void
    {
        $program = new Program([], $this->name, '
            $lock = $client->lock($name, ttl: 600);
            $mine = "$name/" . (($child = pcntl_fork()) === 0 ? "child" : "parent");
            $client->acquire($mine);
            for ($calls = 0; $calls < 50; $calls++) {
                echo $client->get($mine)["name"] === $mine ? "" : "mixed up";
            }
            if ($child === 0) {
                @trigger_error("fatal", E_USER_ERROR);
            }
            pcntl_wait($status);
            $lock->release();
            echo "released by the parent";
        ');
        self::assertMatchesRegularExpression('/^(?!.*mixed up).*released by the parent$/s', $program->said());
    }

    public function testACallEndsInAChildThatASignalHandlerForks(): void
    {
        $handler = 'if (pcntl_fork() > 0) { pcntl_wait($status); }';
        $calls = [
            'acquire' => ['', '$client->acquire($name, wait: 60);'],
            'renew' => ['$token = $client->acquire($name);', '$client->renew($name, $token);'],
            'release' => ['$lock = $client->lock($name);', '$lock->release();'],
        ];
        foreach ($calls as $call => [$before, $code]) {
            $proxy = new Proxy();
            $count = 0;
            $code = self::onSignal($handler) . $before . self::saysOutcome($code);
            $program = new Program([], "{$this->name}/$call", $code, ['LOCKSTEAD_ENDPOINTS' => $proxy->url]);
            $signalFirst = static function (string $request, string $answer) use ($call, $program, &$count): string {
                if (str_starts_with($request, "POST /v1/locks/$call") && ++$count === 1) {
                    $program->signal(SIGTERM);
                }
                return $answer;
            };
            self::assertSame('forked, then a call; returned, then a call; ', $proxy->serve($program, $signalFirst));
        }
    }

    public function testAnAcquireInASuspendedFiberEndsInAForkedChild(): void
    {
        // The first acquire is answered with garbage, which the logger hears of in the middle of the call.
        $proxy = new Proxy();
        $code = '
            $logger = new class {
                public function debug(string $message): void { Fiber::getCurrent() && Fiber::suspend(); }
                public function warning(string $message): void {}
            };
            $client = new Lockstead\Client(timeout: 30, logger: $logger);
            $fiber = new Fiber(fn () => $client->lock($name));
            $fiber->start();
            if (pcntl_fork() > 0) { pcntl_wait($status); }
        ' . self::saysOutcome('while (!$fiber->isTerminated()) { $fiber->resume(); }');
        $program = new Program([], $this->name, $code, ['LOCKSTEAD_ENDPOINTS' => $proxy->url]);
        $count = 0;
        $said = $proxy->serve($program, static function (string $request, string $answer) use (&$count): string {
            return str_starts_with($request, 'POST /v1/locks/acquire') && ++$count === 1 ? 'garbage' : $answer;
        });
        self::assertSame('forked, then a call; returned, then a call; ', $said);
    }

    public function testAWatchEndsInAForkedChild(): void
    {
        $code = '
            $events = $client->watch($name);
            $events->current();
            $client->acquire($name);
            if (pcntl_fork() > 0) { pcntl_wait($status); }
        ' . self::saysOutcome('$events->next(); echo $events->current()->type, " ";');
        $said = (new Program([], $this->name, $code))->said();
        self::assertSame('forked, then a call; held returned, then a call; ', $said);
    }

    /** Code that prints how a call has ended, and then makes a new one. */
    private static function saysOutcome(string $call): string
    {
        return "try { $call echo 'returned'; } " . '
            catch (Lockstead\UnavailableException $error) {
                echo str_contains($error->getMessage(), "forked") ? "forked" : $error;
            }
            $client->get($name);
            echo ", then a call; ";
        ';
    }

    private static function onSignal(string $handler): string
    {
        return "pcntl_async_signals(true); pcntl_signal(SIGTERM, function () { $handler });";
    }

    /** Sends SIGTERM in place of the first answer to a request. Returns how often the request came. */
    private function signalAfter(string $start, string $code): int
    {
        [$proxy, $count] = [new Proxy(), 0];
        $program = new Program([], $this->name, $code, ['LOCKSTEAD_ENDPOINTS' => $proxy->url]);
        $proxy->serve($program, function (string $request, string $answer) use ($start, $program, &$count): ?string {
            if (str_starts_with($request, $start) && ++$count === 1) {
                $program->signal(SIGTERM);
                return null;
            }
            return $answer;
        });
        self::assertGreaterThan(0, $count);
        return $count;
    }
}
