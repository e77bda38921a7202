<?php

declare(strict_types=1);

namespace Lockstead\Tests;

use InvalidArgumentException;
use Lockstead\Client;
use Lockstead\HeldException;
use Lockstead\Lock;
use Lockstead\RefusedException;
use Lockstead\UnavailableException;
use PHPUnit\Framework\TestCase;
use TypeError;

/** Client::using(): shared locks, semaphores, and several locks at once. */
final class SharingTest extends TestCase
{
    private Client $client;
    private string $name;

    protected function setUp(): void
    {
        $this->client = new Client();
        $this->name = 'php/' . bin2hex(random_bytes(8));
    }

    public static function wrongOptions(): array
    {
        return [
            [['also' => [7]], 'also'],
            [['shared' => true, 'limit' => 4], 'limit'],
            [['permits' => 1], 'permits'],
            [['shared' => true], 'keep'],
            [['limit' => 1], 'keep'],
        ];
    }

    /** @dataProvider wrongOptions */
    public function testAWrongOptionIsNamedBeforeAnythingIsSent(array $options, string $word): void
    {
        $server = stream_socket_server('tcp://127.0.0.1:0');
        $client = new Client(stream_socket_get_name($server, false), timeout: 0);
        try {
            $client->using(...$options)->with($this->name, fn () => self::fail('the work ran'), keep: 60);
        } catch (InvalidArgumentException | TypeError $error) {
            self::assertStringContainsString($word, $error->getMessage());
        }
        self::assertFalse(@stream_socket_accept($server, 0));
    }

    public function testALimitOfZeroIsNotAnExclusiveLock(): void
    {
        $this->expectException(RefusedException::class);
        $this->client->using(limit: 0)->acquire($this->name);
    }

    public function testOptionsAddUpInTheCopyAndLeaveTheClientAsItIs(): void
    {
        $both = $this->client->using(also: "$this->name/b")->using(limit: 4)->lock($this->name);
        self::assertSame([$this->name, "$this->name/b"], $both->names);
        self::assertSame(4, $this->client->get("$this->name/b")['holders'][0]['limit']);
        self::assertSame(["$this->name/c"], $this->client->with("$this->name/c", fn (Lock $lock) => $lock->names));
    }

    public function testSeveralLocksCanBeKeptButASharedLockCannot(): void
    {
        $this->client->using(also: ['key' => "$this->name/b"])->with("$this->name/a", fn () => null, keep: 60);
        self::assertTrue($this->client->get("$this->name/b")['holders'][0]['done']);
        $lock = $this->client->using(shared: true)->lock($this->name);
        $this->expectException(InvalidArgumentException::class);
        $lock->keep(60);
    }

    public function testAHeldThatLacksAFieldIsNoAnswer(): void
    {
        require_once __DIR__ . '/Program.php';
        require_once __DIR__ . '/Proxy.php';
        $code = 'try {
            (new Lockstead\Client(timeout: 0))->acquire($name);
        } catch (Lockstead\LocksteadException $error) {
            echo $error::class;
        }';
        $held = ['code' => 'held', 'message' => 'held', 'name' => 'x', 'holders' => []];
        $held += ['holder_count' => 0, 'permits_taken' => 0];
        foreach (['nothing', 'name', 'holders', 'holder_count', 'permits_taken'] as $field) {
            $body = ['error' => array_diff_key($held, [$field => 0])];
            $proxy = new Proxy();
            $said = $proxy->serve(
                new Program([], "$this->name/$field", $code, ['LOCKSTEAD_ENDPOINTS' => $proxy->url]),
                fn (string $request, string $answer): string =>
                    str_contains($request, '/acquire') ? Proxy::rewrite($answer, 409, $body) : $answer,
            );
            self::assertSame($field === 'nothing' ? HeldException::class : UnavailableException::class, $said, $field);
        }
    }

    public function testHeldSumsUpSeveralHoldersInOneLine(): void
    {
        $this->client->using(limit: 4, permits: 2)->acquire($this->name);
        $this->client->using(limit: 3)->acquire($this->name);
        try {
            $this->client->acquire($this->name);
            self::fail('nothing was thrown');
        } catch (HeldException $held) {
            self::assertSame([$this->name, 2, 3], [$held->name, $held->holderCount, $held->permitsTaken]);
            $start = "\"$this->name\": the lock has 2 holders (3 of 3 permits taken); the oldest is ";
            self::assertStringStartsWith($start, $held->getMessage());
        }
    }
}
