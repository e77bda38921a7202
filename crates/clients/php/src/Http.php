<?php

declare(strict_types=1);

namespace Lockstead;

use Closure;

/**
 * HTTP/1.1 with a connection for each request, because closing it is what withdraws a request that waits.
 *
 * @internal
 */
final class Http
{
    private const CONNECT_SECONDS_MAX = 1.0;

    /** @var resource for TLS; it also has the key, because no dump shows what is in a resource */
    private readonly mixed $context;

    /**
     * @param string $key what to send to nodes at https addresses, or nothing
     * @param string $ca  a PEM file with the certificates to trust, or nothing for those of the system
     */
    public function __construct(#[\SensitiveParameter] string $key = '', string $ca = '')
    {
        $tls = $ca === '' ? [] : ['cafile' => $ca];
        $this->context = stream_context_create(['ssl' => $tls, 'lockstead' => ['key' => $key]]);
    }

    /**
     * Sends a request and reads the whole answer.
     *
     * @param string|null            $cluster   the cluster that the request is meant for, if it is known
     * @param string|null            $body      JSON to POST; null for a GET
     * @param (Closure(): void)|null $meanwhile called after each second without an answer; it may throw to give up
     *
     * @return array{int, array<string, string>, string} the status, the headers by lower-case name, and the body
     *
     * @throws UnavailableException
     */
    public function exchange(
        string $node,
        string $path,
        ?string $cluster,
        ?string $body,
        float $seconds,
        ?Closure $meanwhile = null,
    ): array {
        $start = hrtime(true);
        $socket = $this->connect($node, max(0.0, min($seconds, self::CONNECT_SECONDS_MAX)));
        try {
            @fwrite($socket, $this->request($node, $path, $cluster, $body));
            stream_set_blocking($socket, false);
            $answer = '';
            // Unlike this, feof() would wait for the next byte.
            while (!stream_get_meta_data($socket)['eof']) {
                $left = $seconds - (hrtime(true) - $start) / 1e9;
                if ($left <= 0) {
                    throw new UnavailableException(sprintf('no answer for %.1f s', $seconds), $body !== null);
                }
                [$read, $write, $except] = [[$socket], null, null];
                if (@stream_select($read, $write, $except, 0, (int) (min($left, 1.0) * 1e6)) !== 0) {
                    $answer .= (string) fread($socket, 1 << 16);
                } elseif ($meanwhile !== null) {
                    $meanwhile();
                }
            }
        } finally {
            fclose($socket);
        }
        return self::parse($answer) ?? throw ($answer === ''
            ? new UnavailableException('it closed the connection', $body !== null)
            : new UnavailableException("it doesn't speak HTTP: try https://", false, true));
    }

    /** @return resource */
    private function connect(string $node, float $seconds)
    {
        [$scheme, $host] = explode('://', $node);
        [$transport, $port] = $scheme === 'https' ? ['tls', 443] : ['tcp', 80];
        $address = "$transport://$host" . (preg_match('/:\d+$/', $host) === 1 ? '' : ":$port");
        // Only the first warning says why TLS has failed.
        $warnings = [];
        set_error_handler(static function (int $_, string $warning) use (&$warnings): bool {
            $warnings[] = str_replace(['stream_socket_client(): ', "\n"], ['', ' '], $warning);
            return true;
        });
        try {
            $socket = stream_socket_client($address, timeout: $seconds, context: $this->context);
        } finally {
            restore_error_handler();
        }
        if ($socket === false) {
            $why = $warnings[0];
            $trouble = match (true) {
                str_contains($why, 'certificate') => "its certificate is not trusted: is LOCKSTEAD_CA right? ($why)",
                str_contains($why, 'OpenSSL') => "it doesn't speak TLS: try http:// ($why)",
                default => $why,
            };
            throw new UnavailableException($trouble, false, $trouble !== $why);
        }
        return $socket;
    }

    private function request(string $node, string $path, ?string $cluster, ?string $body): string
    {
        $method = $body === null ? 'GET' : 'POST';
        $head = "$method $path HTTP/1.1\r\nhost: " . explode('://', $node)[1] . "\r\nconnection: close\r\n";
        if ($cluster !== null) {
            $head .= "lockstead-cluster: $cluster\r\n";
        }
        /** @var array{key: string} $options */
        $options = stream_context_get_options($this->context)['lockstead'];
        if ($options['key'] !== '') {
            $head .= "authorization: Bearer $options[key]\r\n";
        }
        if ($body !== null) {
            $head .= "content-type: application/json\r\ncontent-length: " . strlen($body) . "\r\n";
        }
        return "$head\r\n$body";
    }

    /** @return array{int, array<string, string>, string}|null */
    private static function parse(string $answer): ?array
    {
        $parts = explode("\r\n\r\n", $answer, 2);
        [$head, $body] = [$parts[0], $parts[1] ?? ''];
        [$status, $lines] = [[], []];
        if (preg_match('~^HTTP/1\.\d (\d{3})~', $head, $status) !== 1) {
            return null;
        }
        preg_match_all('/^([^:\r\n]+): *(.*?) *\r?$/m', $head, $lines);
        $headers = array_change_key_case(array_combine($lines[1], $lines[2]));
        $isChunked = strtolower($headers['transfer-encoding'] ?? '') === 'chunked';
        return [(int) $status[1], $headers, $isChunked ? self::joinChunks($body) : $body];
    }

    private static function joinChunks(string $chunks): string
    {
        $body = '';
        $at = 0;
        $head = [];
        while (preg_match('/\G([\da-f]+).*\r\n/i', $chunks, $head, 0, $at) === 1 && hexdec($head[1]) > 0) {
            $length = (int) hexdec($head[1]);
            $body .= substr($chunks, $at + strlen($head[0]), $length);
            $at += strlen($head[0]) + $length + 2;
        }
        return $body;
    }
}
