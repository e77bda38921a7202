<?php

declare(strict_types=1);

namespace Lockstead\Tests;

use Closure;
use RuntimeException;

/** A proxy in front of the first node of LOCKSTEAD_ENDPOINTS. It serves one request at a time, when a test says so. */
final class Proxy
{
    public readonly string $url;
    /** @var (Closure(string): bool)|null says which requests neither reach the node nor get an answer */
    public ?Closure $swallows = null;
    /** @var resource */
    private $server;
    /** @var list<resource> */
    private array $unanswered = [];

    /** @param string|null $certificate a PEM file with a certificate and its key, for TLS */
    public function __construct(string $host = '127.0.0.1', private readonly ?string $certificate = null)
    {
        $context = stream_context_create(['ssl' => ['local_cert' => $certificate]]);
        $this->server = stream_socket_server("tcp://$host:0", context: $context);
        $this->url = ($certificate === null ? 'http://' : 'https://') . stream_socket_get_name($this->server, false);
    }

    /**
     * Serves until the program ends, and returns what it has printed.
     *
     * @param (callable(string, string): ?string)|null $change makes the answer from the request and the node's answer;
     *                                                         null leaves the request unanswered
     */
    public function serve(Program $program, ?callable $change = null): string
    {
        for ($end = time() + 60; !$program->isOver(); $this->serveOne($change)) {
            if (time() > $end) {
                throw new RuntimeException('The program does not end');
            }
        }
        return $program->said();
    }

    /** Gives a node's answer another status and body. */
    public static function rewrite(string $answer, int $status, array $body): string
    {
        $cluster = implode(preg_grep('/^lockstead-cluster:/i', explode("\r\n", $answer)));
        $json = json_encode($body);
        return "HTTP/1.1 $status X\r\n$cluster\r\nconnection: close\r\ncontent-length: " . strlen($json)
            . "\r\n\r\n$json";
    }

    private function serveOne(?callable $change): void
    {
        $client = @stream_socket_accept($this->server, 0.01);
        if ($client === false) {
            return;
        }
        if ($this->certificate !== null) {
            @stream_socket_enable_crypto($client, true, STREAM_CRYPTO_METHOD_TLS_SERVER);
        }
        $head = (string) @stream_get_line($client, 1 << 16, "\r\n\r\n");
        if (!str_contains($head, ' HTTP/1.1')) {
            return;
        }
        $length = [];
        $body = preg_match('/content-length: (\d+)/i', $head, $length) ? fread($client, (int) $length[1]) : '';
        $request = "$head\r\nconnection: close\r\n\r\n$body";
        if ($this->swallows !== null && ($this->swallows)($request)) {
            $this->unanswered[] = $client;
            return;
        }
        $node = stream_socket_client(str_replace('http:', 'tcp:', explode(',', getenv('LOCKSTEAD_ENDPOINTS'))[0]));
        fwrite($node, $request);
        $answer = str_replace('lockstead-leader', 'lockstead-hidden', stream_get_contents($node));
        $answer = $change === null ? $answer : $change($request, $answer);
        if ($answer === null) {
            $this->unanswered[] = $client;
        } else {
            @fwrite($client, $answer);
        }
    }
}
