<?php

/** PHP's service for test_waits.py. Its workers are processes. */

declare(strict_types=1);

use Lockstead\Client;
use Lockstead\Lock;

$client = new Client();
$nest = static function (array $names, float $work, array $fences) use ($client, &$nest): void {
    if (count($fences) === count($names)) {
        usleep((int) ($work * 1e6));
        echo json_encode(['names' => $names, 'fences' => $fences]) . "\n";
        return;
    }
    $inner = static fn (Lock $lock): mixed => $nest($names, $work, [...$fences, $lock->fence]);
    $client->with($names[count($fences)], $inner, ttl: 300, wait: 300);
};

// This loads the client's classes, so that the workers need not compile them.
$client->lock('start/' . getmypid())->release();
pcntl_signal(SIGCHLD, SIG_IGN);
while (($line = fgets(STDIN)) !== false) {
    if (pcntl_fork() === 0) {
        $worker = json_decode($line, true);
        $nest($worker['names'], $worker['work'], []);
        exit;
    }
}
