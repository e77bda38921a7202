<?php

declare(strict_types=1);

namespace Lockstead\Tests;

use Illuminate\Cache\RedisStore;
use Illuminate\Contracts\Cache\LockTimeoutException;
use Illuminate\Redis\RedisManager;
use PHPUnit\Framework\TestCase;

/** Laravel's cache locks, with both of its Redis clients. Run by test_libraries.py. */
final class LaravelTest extends TestCase
{
    /** @return iterable<string, array{RedisStore}> */
    public static function stores(): iterable
    {
        require_once 'Illuminate/Cache/autoload.php';
        require_once 'Illuminate/Redis/autoload.php';
        require_once 'Predis/autoload.php';
        // The connection 'cache' does not exist: locks must need only their own.
        $connections = ['locks' => ['host' => '127.0.0.1', 'port' => (int) getenv('REDIS_PORT')]];
        foreach (['phpredis', 'predis'] as $client) {
            $store = new RedisStore(new RedisManager(null, $client, $connections), $client, 'cache');
            yield $client => [$store->setLockConnection('locks')];
        }
    }

    /** @dataProvider stores */
    public function testOnlyTheOwnerReleasesALock(RedisStore $store): void
    {
        [$lock, $other] = [$store->lock('one', 60), $store->lock('one', 60)];
        self::assertTrue($lock->get());
        self::assertFalse($other->release());
        self::assertFalse($other->get());
        self::assertTrue($store->restoreLock('one', $lock->owner())->release());
        self::assertSame('done', $other->get(fn (): string => 'done'));
        self::assertTrue($lock->get());
    }

    /** @dataProvider stores */
    public function testAnybodyCanForceARelease(RedisStore $store): void
    {
        self::assertTrue($store->lock('forced', 60)->get());
        $store->lock('forced')->forceRelease();
        self::assertTrue($store->lock('forced', 60)->get());
    }

    /** @dataProvider stores */
    public function testAWaiterGetsALockThatExpires(RedisStore $store): void
    {
        $old = $store->lock('expired', 1);
        self::assertTrue($old->get());
        self::assertTrue($store->lock('expired', 60)->block(30));
        self::assertFalse($old->release());
    }

    /** @dataProvider stores */
    public function testALockWithoutSecondsGetsTheDefaultTtl(RedisStore $store): void
    {
        self::assertTrue($store->lock('endless')->get());
        $this->expectException(LockTimeoutException::class);
        $store->lock('endless')->block(0);
    }
}
