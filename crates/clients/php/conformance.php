<?php

// Does what it reads from stdin, one JSON object per line, through the public interface: the driver of the tests that
// all clients share.

declare(strict_types=1);

use Lockstead\Client;
use Lockstead\HeldException;
use Lockstead\Lock;
use Lockstead\LocksteadException;
use Lockstead\NotHolderException;
use Lockstead\RefusedException;
use Lockstead\UnavailableException;

require __DIR__ . '/autoload.php';

const KINDS = [
    HeldException::class => 'held',
    NotHolderException::class => 'not_holder',
    RefusedException::class => 'refused',
    UnavailableException::class => 'unavailable',
];

$client = new Client(timeout: (float) (getenv('LOCKSTEAD_TIMEOUT') ?: 10));
/** @var array<string, Lock> $locks */
$locks = [];

$renewAll = static function () use (&$locks): void {
    foreach ($locks as $lock) {
        try {
            $lock->renew();
        } catch (NotHolderException) {
            // The lock knows, and says so when it is asked.
        }
    }
};

/** Waits for so long or until a lock is lost, and renews all of them meanwhile. */
$work = static function (Lock $lock, float $seconds) use ($renewAll): void {
    for ($end = hrtime(true) + $seconds * 1e9; hrtime(true) < $end; usleep(50_000)) {
        $renewAll();
        $lock->renew();
    }
};

$answer = static function (array $request) use ($client, &$locks, $work): array {
    ['op' => $op, 'name' => $name] = $request + ['name' => ''];
    $options = array_diff_key($request, ['op' => 0, 'work' => 0, 'fails' => 0, 'within' => 0]);
    switch ($op) {
        case 'acquire':
            return ['token' => $client->acquire(...$options)];
        case 'acquire_as':
            return ['token' => $client->acquireAs(...$options)];
        case 'renew':
            $client->renew(...$options);
            return [];
        case 'release':
            $client->release(...$options);
            return [];
        case 'lock':
            $lock = $locks[$name] = $client->lock(...$options);
            return ['token' => $lock->token, 'fence' => $lock->fence, 'valid_for' => $lock->validFor()];
        case 'held':
            return ['held' => $locks[$name]->isHeld(), 'valid_for' => $locks[$name]->validFor()];
        case 'lost':
            try {
                $work($locks[$name], $request['within']);
                return ['lost' => false];
            } catch (NotHolderException) {
                return ['lost' => true];
            }
        case 'unlock':
            $lock = $locks[$name];
            unset($locks[$name]);
            $lock->release();
            return [];
        case 'with':
            $failure = new RuntimeException();
            $all = static function (Lock $lock) use ($work, $request, $failure): array {
                $work($lock, $request['work']);
                return ($request['fails'] ?? false) ? throw $failure : ['fence' => $lock->fence];
            };
            try {
                return $client->with(...$options, work: $all);
            } catch (RuntimeException $caught) {
                return $caught === $failure ? ['failed' => true] : throw $caught;
            }
        case 'cancel':
            return ['unsupported' => true];
        case 'get':
            $view = $client->get($name) ?? ['holders' => [], 'waiters' => []];
            return ['fences' => array_column($view['holders'], 'fence'), 'waiters' => count($view['waiters'])];
        case 'list':
            return ['names' => array_column(iterator_to_array($client->list($request['prefix'])), 'name')];
        case 'break':
            ['fence' => $fence, 'reason' => $reason] = $request;
            $broken = $client->breakLock($name, $fence, $reason, $request['holder_is_dead'] ?? false);
            return ['free_in' => $broken['free_in_ms'] / 1000];
        default:
            throw new LogicException("unknown: $op");
    }
};

while (true) {
    [$read, $write, $except] = [[STDIN], null, null];
    if (stream_select($read, $write, $except, 0, 50_000) === 0) {
        $renewAll();
        continue;
    }
    $line = fgets(STDIN);
    if ($line === false) {
        break;
    }
    try {
        $said = $answer(json_decode($line, true, flags: JSON_THROW_ON_ERROR));
    } catch (LocksteadException $error) {
        $said = ['error' => KINDS[$error::class], 'message' => $error->getMessage()];
        if ($error instanceof HeldException) {
            $said['fences'] = array_column($error->holders, 'fence');
        }
    }
    echo json_encode((object) $said, JSON_THROW_ON_ERROR), "\n";
}
