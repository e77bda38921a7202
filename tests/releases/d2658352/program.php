<?php

// A program written against the PHP client of d2658352. It needs a new cluster at LOCKSTEAD_ENDPOINTS.

declare(strict_types=1);

use Lockstead\{Client, HeldException};

require 'autoload.php';

$check = fn (bool $condition): bool => $condition || throw new LogicException('unexpected result');
$name = 'd2658352/php/paused';
$endpoints = explode(',', (string) getenv('LOCKSTEAD_ENDPOINTS'));
$client = new Client($endpoints, 30);
$pause = function () use ($check, $endpoints, $name): void {
    $body = json_encode(['name' => $name, 'reason' => 'the sale is on']);
    $request = ['method' => 'POST', 'header' => 'content-type: application/json', 'content' => $body];
    $context = stream_context_create(['http' => $request]);
    $check(file_get_contents("$endpoints[0]/v1/admin/locks/pause", context: $context) !== false);
};
$whyPaused = function () use ($client, $name): ?string {
    try {
        $client->lock($name, ttl: 600);
    } catch (HeldException $refusal) {
        return $refusal->paused;
    }
    throw new LogicException('expected a refusal');
};

// A refusal tells a paused lock from one that is only held.
$token = $client->acquire($name, ttl: 600);
$check($whyPaused() === null);
$pause();
$check($whyPaused() === 'the sale is on');
$client->release($name, $token);
$check($whyPaused() === 'the sale is on');
