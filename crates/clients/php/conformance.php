<?php

// Does what it reads from stdin, one JSON object per line, through the public interface: the driver of the tests that
// all clients share.

declare(strict_types=1);

use Lockstead\AlreadyDoneException;
use Lockstead\Client;
use Lockstead\HeldException;
use Lockstead\Lock;
use Lockstead\LocksteadException;
use Lockstead\NotHolderException;
use Lockstead\RefusedException;
use Lockstead\UnavailableException;

require __DIR__ . '/autoload.php';

const KINDS = [
    AlreadyDoneException::class => 'held',
    HeldException::class => 'held',
    NotHolderException::class => 'not_holder',
    RefusedException::class => 'refused',
    UnavailableException::class => 'unavailable',
];

$newClient = static fn (): Client => new Client(timeout: (float) (getenv('LOCKSTEAD_TIMEOUT') ?: 10));
$client = $newClient();
$second = static function () use ($newClient): Client {
    static $made = null;
    return $made ??= $newClient();
};
/** @var array<string, Lock> $locks by the key of the guard */
$locks = [];
/** @var array<string, list<Lock>> $crowds by prefix; nothing renews them */
$crowds = [];
/** @var array{Generator, bool}|null $watch the events, and whether the current one was reported */
$watch = null;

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

/** Returns the copy of a client that has the options of a request, and the arguments that are left for the call. */
$prepare = static function (Client $client, array $request): array {
    $sharing = array_intersect_key($request, ['shared' => 0, 'limit' => 0, 'permits' => 0, 'also' => 0]);
    $taker = $sharing === [] ? $client : $client->using(...$sharing);
    $schedule = array_intersect_key($request, ['schedule' => 0, 'zone' => 0, 'at' => 0]);
    if (isset($schedule['at'])) {
        $schedule['at'] = new DateTimeImmutable($schedule['at']);
    }
    $taker = $schedule === [] ? $taker : $taker->scheduled(...$schedule);
    $taker = isset($request['outages']) ? $taker->watching(outages: $request['outages']) : $taker;
    // With a pool, the name is only the key of the guard.
    if (isset($request['any_of'])) {
        $request = ['pool' => $request['any_of']] + array_diff_key($request, ['name' => 0, 'any_of' => 0]);
    }
    $others = array_flip(['op', 'work', 'fails', 'within', 'guard', 'second', 'outages']);
    return [$taker, array_diff_key($request, $sharing, $schedule, $others)];
};

$answer = static function (array $request) use ($client, $second, &$locks, &$crowds, &$watch, $work, $prepare): array {
    ['op' => $op, 'name' => $name] = $request + ['name' => ''];
    $guard = $request['guard'] ?? $name;
    [$taker, $options] = $prepare(($request['second'] ?? false) ? $second() : $client, $request);
    $with = static fn (Client $taker, array $options, callable $work): array => isset($options['pool'])
        ? $taker->withAnyOf(...$options, work: $work)
        : $taker->with(...$options, work: $work);
    switch ($op) {
        case 'acquire':
            return ['token' => $taker->acquire(...$options)];
        case 'acquire_as':
            return ['token' => $taker->acquireAs(...array_diff_key($options, ['labels' => 0]))];
        case 'renew':
            $client->renew(...$options);
            return [];
        case 'release':
            $client->release(...$options);
            return [];
        case 'lock':
            $lock = isset($options['pool']) ? $taker->lockAnyOf(...$options) : $taker->lock(...$options);
            $locks[$guard] = $lock;
            return [
                'token' => $lock->token,
                'fence' => $lock->fence,
                'names' => $lock->names,
                'valid_for' => $lock->validFor(),
                'period' => $lock->period?->format(DATE_RFC3339),
            ];
        case 'held':
            $lock = $locks[$guard];
            return ['held' => $lock->isHeld(), 'valid_for' => $lock->validFor(), 'reason' => $lock->lostReason()];
        case 'lost':
            try {
                $work($locks[$guard], $request['within']);
                return ['lost' => false, 'reason' => null];
            } catch (NotHolderException) {
                return ['lost' => true, 'reason' => $locks[$guard]->lostReason()];
            }
        case 'unlock':
            $lock = $locks[$guard];
            unset($locks[$guard]);
            match ($request['result'] ?? null) {
                'done' => $lock->done(),
                'failed' => $lock->failed(),
                null => isset($request['keep']) ? $lock->keep($request['keep']) : $lock->release(),
            };
            return [];
        case 'nest':
            [$outer, $outerOptions] = $prepare($client, ['name' => $name] + $request['outer']);
            [$inner, $innerOptions] = $prepare($client, ['name' => $name] + $request['inner']);
            return $with($outer, $outerOptions, fn () => $with($inner, $innerOptions, fn () => []));
        case 'lock_many':
            for ($number = 0; $number < $request['count']; $number++) {
                $crowds[$request['prefix']][] = $taker->lock($request['prefix'] . $number, $request['ttl']);
            }
            return [];
        case 'held_many':
            return ['held' => count(array_filter($crowds[$request['prefix']], fn (Lock $lock) => $lock->isHeld()))];
        case 'unlock_many':
            foreach ($crowds[$request['prefix']] as $lock) {
                $lock->release();
            }
            unset($crowds[$request['prefix']]);
            return [];
        case 'with':
            $failure = new RuntimeException();
            $all = static function (Lock $lock) use ($work, $request, $failure): array {
                if (getenv('LOCKSTEAD_WORK_LOG')) {
                    file_put_contents(getenv('LOCKSTEAD_WORK_LOG'), "{$lock->name}\n", FILE_APPEND);
                }
                $work($lock, $request['work']);
                $period = $lock->period?->format(DATE_RFC3339);
                $done = ['fence' => $lock->fence, 'names' => $lock->names, 'period' => $period];
                return ($request['fails'] ?? false) ? throw $failure : $done;
            };
            try {
                return $with($taker, $options, $all);
            } catch (RuntimeException $caught) {
                return $caught === $failure ? ['failed' => true] : throw $caught;
            }
        case 'cancel':
            unset($options['after']);
            // PHP's own alarm counts whole seconds.
            $granted = null;
            pcntl_signal(SIGCHLD, static function () use (&$granted): void {
                if ($granted === null) {
                    throw new OverflowException();
                }
            });
            $pipes = [];
            $timer = proc_open(['sleep', (string) $request['after']], [], $pipes);
            try {
                $granted = isset($options['pool']) ? $taker->lockAnyOf(...$options) : $taker->lock(...$options);
                $locks[$guard] = $granted;
                return ['fence' => $granted->fence];
            } catch (OverflowException) {
                return ['cancelled' => true];
            } finally {
                pcntl_signal(SIGCHLD, SIG_DFL);
                proc_terminate($timer);
            }
        case 'get':
            $view = $client->get($name) ?? ['holders' => [], 'waiters' => []];
            return ['fences' => array_column($view['holders'], 'fence'), 'waiters' => count($view['waiters'])] + $view;
        case 'job':
            $job = $client->getJob($name);
            return $job === null ? ['found' => false] : $job + [
                'found' => true,
                'success_fence' => $job['last_success']['fence'] ?? null,
                'failure_fence' => $job['last_failure']['fence'] ?? null,
            ];
        case 'list':
            $listed = iterator_to_array($client->list($request['prefix']));
            return ['names' => array_column($listed, 'name'), 'locks' => $listed];
        case 'break':
            ['fence' => $fence, 'reason' => $reason] = $request;
            $broken = $client->breakLock($name, $fence, $reason, $request['holder_is_dead'] ?? false);
            return ['free_in' => $broken['free_in_ms'] / 1000];
        case 'watch':
            $events = isset($request['prefix']) ? $taker->watchPrefix(...$options) : $taker->watch(...$options);
            $watch = [$events, false];
            return [];
        case 'next':
            if ($watch[1]) {
                $watch[0]->next();
            }
            $watch[1] = true;
            return array_filter((array) $watch[0]->current(), fn (mixed $value) => $value !== null);
        case 'unwatch':
            $watch = null;
            return [];
        default:
            throw new LogicException("unknown: $op");
    }
};

$parent = getmypid();
pcntl_async_signals(true);
// The child answers the present request and ends. Then the parent goes on.
pcntl_signal(SIGUSR1, static function (): void {
    $status = 0;
    if (pcntl_fork() > 0) {
        pcntl_wait($status);
    }
});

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
            $said['name'] = $error->name;
            $said['paused'] = $error->paused;
            $said['period'] = $error->period?->format(DATE_RFC3339);
            $said['holder_period'] = $error->holderPeriod?->format(DATE_RFC3339);
        }
        if ($error instanceof AlreadyDoneException) {
            $said += ['already_done' => true, 'success_fence' => $error->lastSuccess['fence'] ?? null];
        }
    }
    echo json_encode((object) $said, JSON_THROW_ON_ERROR), "\n";
    if (getmypid() !== $parent) {
        break;
    }
}
