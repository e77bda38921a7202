<?php

declare(strict_types=1);

namespace Lockstead\Tests;

use DateTimeImmutable;
use Fiber;
use InvalidArgumentException;
use Lockstead\AlreadyDoneException;
use Lockstead\Client;
use Lockstead\RefusedException;
use PHPUnit\Framework\TestCase;

/** Declared and paused jobs, the cluster's warnings, and work that is returned in place of being done. */
final class JobsTest extends TestCase
{
    private Client $client;
    private Client $yearly;
    private string $name;

    protected function setUp(): void
    {
        require_once __DIR__ . '/Program.php';
        require_once __DIR__ . '/Promise.php';
        require_once __DIR__ . '/Proxy.php';
        $this->client = new Client();
        $this->yearly = $this->client->scheduled('@yearly', 'UTC');
        $this->name = 'php/' . bin2hex(random_bytes(8));
    }

    public function testADeclaredJobIsKnownBeforeItRuns(): void
    {
        $first = $this->client->declareJob($this->name, '@yearly', 'UTC', overdueAfter: 7200);
        $job = $this->client->getJob($this->name);
        self::assertSame('01-01 00:00', $first->format('m-d H:i'));
        self::assertGreaterThan(new DateTimeImmutable(), $first);
        self::assertSame([1, 7_200_000], [$job['last_start']['fence'], $job['overdue_after_ms']]);
        $this->expectException(RefusedException::class);
        $this->client->declareJob($this->name, 'often');
    }

    public function testAPausedJobSaysWhy(): void
    {
        $this->yearly->lock($this->name)->done();
        self::assertNull($this->refusal()->paused);
        $content = json_encode(['name' => $this->name, 'reason' => 'a move']);
        $post = ['method' => 'POST', 'header' => 'content-type: application/json', 'content' => $content];
        $node = explode(',', getenv('LOCKSTEAD_ENDPOINTS'))[0];
        file_get_contents("$node/v1/admin/jobs/pause", context: stream_context_create(['http' => $post]));
        $paused = $this->refusal();
        self::assertSame('a move', $paused->paused);
        self::assertSame("\"$this->name\": the job is paused: a move", $paused->getMessage());
    }

    public function testAWarningComesOnceForEachNameAndTextEvenWithoutALogger(): void
    {
        $code = '$job = $client->scheduled("@yearly", "UTC");
            $try = function () use ($job, $name) { try { $job->lock($name); } catch (Lockstead\HeldException) {} };
            $lock = $job->lock($name);
            $try();
            $lock->done();
            $try();
            foreach ([$name, "$name/b", "$name/b"] as $one) { (new Lockstead\Client())->declareJob($one, "@yearly"); }';
        $said = $this->withWarnings($code, fn (?string $error) => [($error ?? 'odd') . "\n\e", 7]);
        $lines = ['": odd', '": held', '": already_done', '/b": odd'];
        self::assertSame(implode(array_map(fn ($line) => "Lockstead: \"$this->name$line\\n\\033\n", $lines)), $said);
    }

    public function testTheOldestWarningIsForgotten(): void
    {
        $code = 'for ($i = 0; $i < 2; $i++) { $client->declareJob($name, "@yearly"); }';
        $isFirst = true;
        $said = $this->withWarnings($code, function () use (&$isFirst): array {
            [$numbers, $isFirst] = [$isFirst ? range(0, 10_000) : [10_000, 0], false];
            return array_map(strval(...), $numbers);
        });
        self::assertSame([2, 1], [substr_count($said, ": 0\n"), substr_count($said, ": 10000\n")]);
    }

    public static function undoneWork(): array
    {
        return [
            'generator' => [fn () => (fn () => yield self::fail('it ran'))()],
            'closure' => [fn () => self::fail(...)],
            'fiber' => [fn () => new Fiber(self::fail(...))],
            'pending promise' => [fn () => new Promise('pending')],
            'rejected promise' => [fn () => new Promise('rejected')],
            'array of promises' => [fn () => [new Promise('fulfilled'), new Promise('pending')]],
        ];
    }

    /** @dataProvider undoneWork */
    public function testWorkThatIsOnlyReturnedIsNoSuccess(callable $work): void
    {
        foreach ([[$this->yearly, 0], [$this->client, 60]] as [$client, $keep]) {
            try {
                $client->with($this->name, $work, keep: $keep);
                self::fail('nothing was thrown');
            } catch (InvalidArgumentException $error) {
                self::assertStringContainsString('no success', $error->getMessage());
            }
            self::assertNull($this->client->get($this->name));
        }
        $job = $this->client->getJob($this->name);
        self::assertSame([null, $job['last_start']['fence']], [$job['last_success'], $job['last_failure']['fence']]);
        self::assertNotNull($this->client->with($this->name, $work));
    }

    public function testWorkThatHasEndedMayBeReturned(): void
    {
        [$generator, $fiber] = [(fn () => yield 1)(), new Fiber(fn () => null)];
        iterator_to_array($generator);
        $fiber->start();
        $array = [new Promise('fulfilled'), 'callback' => strlen(...)];
        foreach ([$generator, $fiber, new Promise('fulfilled'), $array] as $number => $result) {
            self::assertSame($result, $this->yearly->with("$this->name/$number", fn () => $result));
        }
    }

    private function refusal(): AlreadyDoneException
    {
        try {
            $this->yearly->lock($this->name);
        } catch (AlreadyDoneException $done) {
            return $done;
        }
        self::fail('nothing was thrown');
    }

    /** @param callable(?string): array $warnings those of an answer, by its error code */
    private function withWarnings(string $code, callable $warnings): string
    {
        $proxy = new Proxy();
        $program = new Program([], $this->name, $code, ['LOCKSTEAD_ENDPOINTS' => $proxy->url, 'TZ' => 'UTC']);
        return $proxy->serve($program, function (string $request, string $answer) use ($warnings): string {
            if (!str_contains($request, '"schedule"')) {
                return $answer;
            }
            $body = json_decode(explode("\r\n\r\n", $answer)[1], true);
            if (isset($body['error'])) {
                $body['error']['warnings'] = $warnings($body['error']['code']);
            } else {
                $body['warnings'] = $warnings(null);
            }
            return Proxy::rewrite($answer, (int) substr($answer, 9, 3), $body);
        });
    }
}
