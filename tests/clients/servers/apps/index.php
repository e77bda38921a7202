<?php

// The application for PHP-FPM.

declare(strict_types=1);

require getenv('CLIENTS') . '/php/autoload.php';

['name' => $name, 'seconds' => $seconds] = $_GET;
$note = static function (string $event, int|string $detail) use ($name): void {
    file_put_contents(getenv('JOURNAL'), "$event php-fpm " . getmypid() . " $name $detail\n", FILE_APPEND);
};
$work = static function (Lockstead\Lock $lock) use ($note, $seconds): void {
    $note('begin', $lock->fence);
    for ($end = microtime(true) + $seconds; microtime(true) < $end; usleep(10_000)) {
        $lock->renew();
    }
    $note('end', $lock->fence);
};
try {
    (new Lockstead\Client())->with($name, $work, ttl: 5, wait: 60);
} catch (Lockstead\LocksteadException $error) {
    $note('error', $error->getMessage());
}
