<?php

declare(strict_types=1);

namespace Lockstead;

use Closure;
use CurlHandle;
use CurlMultiHandle;
use LogicException;

/**
 * HTTP/1.1 exchanges that run side by side, on connections that curl keeps open. No redirects, and no proxies.
 *
 * In a forked child, start() and advance() throw an UnavailableException, and nothing closes the connections.
 *
 * @internal
 */
final class Transport
{
    public const IDLE_SECONDS_MAX = 30;

    private const IDLE_CONNECTIONS_MAX = 8;
    private const CURL_FUNCTIONS = [
        'curl_error', 'curl_getinfo', 'curl_init', 'curl_multi_add_handle', 'curl_multi_exec', 'curl_multi_info_read',
        'curl_multi_init', 'curl_multi_remove_handle', 'curl_multi_select', 'curl_multi_setopt', 'curl_setopt',
    ];
    /** libcurl's codes for a certificate that is not trusted, and for a CA file that is unusable. */
    private const CERTIFICATE_ERRORS = [51, 60, 77];

    /** @var list<Transport> This only keeps them from being freed. */
    private static array $inherited = [];

    private readonly Process $process;
    private readonly CurlMultiHandle $multi;
    /** @var array<int, array{CurlHandle, TransportExchange}> by the object id of the handle */
    private array $running = [];

    /** @param string $ca a PEM file with the certificates to trust, or nothing for those of the system */
    public function __construct(private readonly string $ca)
    {
        $this->process = new Process();
        $this->multi = curl_multi_init();
        curl_multi_setopt($this->multi, CURLMOPT_MAXCONNECTS, self::IDLE_CONNECTIONS_MAX);
    }

    /** @throws LogicException if this PHP can't use curl */
    public static function requireCurl(): void
    {
        if (!extension_loaded('curl')) {
            throw new LogicException(
                "Lockstead needs PHP's curl extension. Install it (on Debian or Ubuntu: apt install php-curl), "
                . 'or enable it with extension=curl in php.ini',
            );
        }
        // Shared hosts often load the extension, but disable some of its functions.
        $disabled = array_diff(self::CURL_FUNCTIONS, array_filter(self::CURL_FUNCTIONS, function_exists(...)));
        if ($disabled !== []) {
            $names = implode(', ', $disabled);
            throw new LogicException(
                "Lockstead needs PHP's curl extension. Remove $names from disable_functions in php.ini",
            );
        }
    }

    /** Begins an exchange. If a kept connection turns out to be closed, the request is sent again on a new one. */
    public function start(TransportExchange $exchange): void
    {
        $this->process->stopInChild();
        $handle = curl_init($exchange->node->url . $exchange->path);
        if ($handle === false) {
            $exchange->fail(new Failure("curl can't start a request"));
            return;
        }
        // One by one, because some builds of libcurl lack some options.
        foreach (self::options($exchange, $this->process) + $this->trust() as $option => $value) {
            curl_setopt($handle, $option, $value);
        }
        $this->running[spl_object_id($handle)] = [$handle, $exchange];
        curl_multi_add_handle($this->multi, $handle);
    }

    /** Moves all exchanges on, and waits at most so long for something to happen. */
    public function advance(float $seconds): void
    {
        if ($this->run() || $seconds <= 0 || $this->hasStreamBytes()) {
            return;
        }
        if (curl_multi_select($this->multi, $seconds) < 1) {
            // Without a socket to watch, curl returns at once.
            usleep(max(0, (int) (($this->running === [] ? $seconds : 0.001) * 1e6)));
        }
        $this->run();
    }

    /** Closes the connection of an exchange that is not over. This withdraws a request that waits. */
    public function cancel(TransportExchange $exchange): void
    {
        if ($this->isInherited()) {
            return;
        }
        foreach ($this->running as [$handle, $its]) {
            if ($its === $exchange) {
                $this->remove($handle, $exchange);
            }
        }
    }

    /** Whether this is a forked child's copy. */
    public function isInherited(): bool
    {
        return $this->process->isInherited();
    }

    /** A child that closed a connection would end its parent's TLS session. */
    public function __destruct()
    {
        if ($this->isInherited()) {
            self::$inherited[] = $this;
        }
    }

    /** @return array<int, scalar|list<string>|Closure> */
    private static function options(TransportExchange $exchange, Process $process): array
    {
        // A signal handler may fork in a callback. The pause keeps the child's curl from reading on.
        $taken = static fn (string $bytes): int => match (true) {
            $process->isInherited() => CURL_WRITEFUNC_PAUSE,
            $exchange->isOver => 0,
            default => strlen($bytes),
        };
        $options = [
            CURLOPT_HTTP_VERSION => CURL_HTTP_VERSION_1_1,
            CURLOPT_HTTPHEADER => [...$exchange->requestHeaders(), 'accept:', 'expect:'],
            CURLOPT_PROXY => '',
            // curl waits at a silent address of a name for half of this time. The default is 5 minutes.
            CURLOPT_CONNECTTIMEOUT => (int) Request::TRY_TIMEOUT_SECONDS,
            CURLOPT_NOSIGNAL => true,
            CURLOPT_PATH_AS_IS => true,
            CURLOPT_FRESH_CONNECT => $exchange->isFresh,
            CURLOPT_FORBID_REUSE => $exchange->wait > 0,
            CURLOPT_HEADERFUNCTION => static function (CurlHandle $_, string $line) use ($exchange, $taken): int {
                $exchange->addLine($line);
                return $taken($line);
            },
            CURLOPT_WRITEFUNCTION => static function (CurlHandle $_, string $bytes) use ($exchange, $taken): int {
                $exchange->addBody($bytes);
                return $taken($bytes);
            },
        ];
        if ($exchange->content !== null) {
            $options[CURLOPT_POSTFIELDS] = $exchange->content;
        }
        // HTTP/0.9 hands over an answer that has no status line, so that a TLS alert can be told from other garbage.
        foreach (['CURLOPT_HTTP09_ALLOWED' => 1, 'CURLOPT_MAXAGE_CONN' => self::IDLE_SECONDS_MAX] as $name => $value) {
            if (defined($name)) {
                $options[(int) constant($name)] = $value;
            }
        }
        return $options;
    }

    /**
     * Makes curl trust the same certificates as PHP's own streams.
     *
     * @return array<int, string>
     * @mago-expect analysis:unavailable-constant(3) PHP has had CURLOPT_CAINFO since version 4.
     */
    private function trust(): array
    {
        if ($this->ca !== '') {
            // curl would go on trusting the system's directory. A file in its place has no entries.
            return [CURLOPT_CAINFO => $this->ca, CURLOPT_CAPATH => $this->ca];
        }
        [$file, $directory] = [(string) ini_get('openssl.cafile'), (string) ini_get('openssl.capath')];
        if ($file !== '' || $directory !== '') {
            return array_filter([CURLOPT_CAINFO => $file, CURLOPT_CAPATH => $directory ?: $file]);
        }
        [$file, $directory] = [(string) getenv('SSL_CERT_FILE', true), (string) getenv('SSL_CERT_DIR', true)];
        return array_filter([CURLOPT_CAINFO => $file, CURLOPT_CAPATH => $directory]);
    }

    /** Does what can be done without waiting, and says whether an exchange has ended. */
    private function run(): bool
    {
        [$active, $hasEnded] = [0, false];
        $this->process->stopInChild();
        curl_multi_exec($this->multi, $active);
        $this->process->stopInChild();
        while (true) {
            /**
             * @var array{handle: CurlHandle, result: int}|false $news
             * @mago-expect analysis:too-few-arguments The second one is optional.
             */
            $news = curl_multi_info_read($this->multi);
            if ($news === false) {
                return $hasEnded;
            }
            [$handle, $exchange] = $this->running[spl_object_id($news['handle'])];
            $why = curl_error($handle);
            $this->remove($handle, $exchange);
            if ($news['result'] !== CURLE_OK) {
                $exchange->fail(self::failure($news['result'], $why));
            }
            $exchange->isOver = $hasEnded = true;
        }
    }

    private function hasStreamBytes(): bool
    {
        foreach ($this->running as [, $exchange]) {
            if ($exchange->hasStreamBytes()) {
                return true;
            }
        }
        return false;
    }

    private function remove(CurlHandle $handle, TransportExchange $exchange): void
    {
        // If a kept connection closes, curl repeats the request silently. Only the number of bytes sent shows it.
        $sentBytes = (int) curl_getinfo($handle, CURLINFO_REQUEST_SIZE);
        $secondCopyAt = 2 * strlen($exchange->requestHead()) + strlen($exchange->content ?? '');
        $exchange->copies = $sentBytes >= $secondCopyAt ? 2 : min(1, $sentBytes);
        curl_multi_remove_handle($this->multi, $handle);
        unset($this->running[spl_object_id($handle)]);
    }

    private static function failure(int $code, string $why): Failure
    {
        return match (true) {
            in_array($code, self::CERTIFICATE_ERRORS, true) => Failure::ofCertificate($why),
            $code === CURLE_SSL_CONNECT_ERROR => Failure::ofHandshake($why),
            $code === CURLE_GOT_NOTHING => new Failure('it closed the connection'),
            $code === CURLE_PARTIAL_FILE => new Failure('its answer was cut off'),
            default => new Failure(Text::quoted($why), $code === CURLE_UNSUPPORTED_PROTOCOL),
        };
    }
}
