<?php

declare(strict_types=1);

namespace Lockstead\Tests;

use DateTimeImmutable;
use InvalidArgumentException;
use Lockstead\AlreadyDoneException;
use Lockstead\Client;
use PHPUnit\Framework\TestCase;

/** Client::scheduled(): what the cases of all clients leave out. */
final class JobsScheduleTest extends TestCase
{
    private Client $client;
    private string $name;

    protected function setUp(): void
    {
        $this->client = new Client();
        $this->name = 'php/' . bin2hex(random_bytes(8));
    }

    public static function wrongCalls(): array
    {
        return [
            'owner' => [fn (Client $job, string $name) => $job->lock($name, owner: 'me')],
            'unlessDone' => [fn (Client $job, string $name) => $job->lock($name, unlessDone: true)],
            'limit' => [fn (Client $job, string $name) => $job->using(limit: 2)->lock($name)],
            'acquire' => [fn (Client $job, string $name) => $job->acquire($name)],
            'keep' => [fn (Client $job, string $name) => $job->lock($name)->keep(60)],
        ];
    }

    /** @dataProvider wrongCalls */
    public function testAWrongCallIsNamed(callable $call): void
    {
        $this->expectException(InvalidArgumentException::class);
        $this->expectExceptionMessage($this->dataName());
        $call($this->client->scheduled('@yearly'), $this->name);
    }

    public function testExitIsAFailureAndTheZoneIsNotThatOfPhp(): void
    {
        $code = '$client->scheduled("@yearly")->with($name, fn () => exit(0));';
        $program = new Program(['-d', 'date.timezone=Asia/Tokyo'], $this->name, $code, ['TZ' => 'Europe/Berlin']);
        self::assertSame('', $program->said());
        $job = $this->client->getJob($this->name);
        self::assertSame($job['last_start']['fence'], $job['last_failure']['fence']);
        self::assertSame('Europe/Berlin', $job['zone']);
    }

    public function testAZoneThatCannotBeReadIsAskedFor(): void
    {
        $code = 'try { $client->scheduled("@yearly"); } catch (InvalidArgumentException $e) { echo $e->getMessage(); }';
        $program = new Program(['-d', 'open_basedir=' . dirname(__DIR__)], $this->name, $code, ['TZ' => '']);
        self::assertStringStartsWith("Can't tell this host's time zone", $program->said());
    }

    public function testASuccessThatStaysUnconfirmedIsALostLock(): void
    {
        $proxy = new Proxy();
        $code = '$client = new Lockstead\Client(timeout: 0.5);
            try { $client->scheduled("@yearly")->with($name, fn () => null, ttl: 1); }
            catch (Lockstead\NotHolderException $lost) { echo $lost->getMessage(); }';
        $program = new Program([], $this->name, $code, ['LOCKSTEAD_ENDPOINTS' => $proxy->url]);
        $lose = fn (string $request, string $answer) => preg_match('~/release|/jobs/~', $request) ? null : $answer;
        self::assertStringEndsWith('The job may run again', $proxy->serve($program, $lose));
    }

    public function testAlreadyDoneWarnsOfAnotherSchedule(): void
    {
        $logger = new class {
            public array $warnings = [];

            public function __call(string $level, array $arguments): void
            {
                if ($level === 'warning') {
                    $this->warnings[] = $arguments[0];
                }
            }
        };
        $at = new DateTimeImmutable('2024-07-01T12:00:00Z');
        $this->client->scheduled('@daily', 'UTC', $at)->lock($this->name)->done();
        try {
            (new Client(logger: $logger))->scheduled('@yearly', 'UTC', $at)->lock($this->name);
            self::fail('nothing was thrown');
        } catch (AlreadyDoneException $done) {
            self::assertEquals(new DateTimeImmutable('2025-01-01T00:00:00Z'), $done->nextPeriod);
        }
        self::assertCount(1, $logger->warnings);
        self::assertStringContainsString('@daily', $logger->warnings[0]);
    }
}
