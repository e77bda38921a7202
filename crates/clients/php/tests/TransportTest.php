<?php

declare(strict_types=1);

namespace Lockstead\Tests;

use PHPUnit\Framework\TestCase;

/** HTTP and TLS through curl, and the error of a PHP without it. */
final class TransportTest extends TestCase
{
    private const GET = 'echo json_encode($client->get($name));';

    /** @var list<resource> temporary files, which are deleted when they are closed */
    private array $files = [];

    protected function setUp(): void
    {
        require_once __DIR__ . '/Program.php';
        require_once __DIR__ . '/Proxy.php';
    }

    public function testAClientWithoutCurlSaysWhatToInstall(): void
    {
        // Without php.ini, PHP loads no shared extension.
        if (shell_exec(escapeshellarg(PHP_BINARY) . ' -n -r "echo (int) extension_loaded(\'curl\');"') === '1') {
            self::markTestSkipped('curl is compiled into this PHP');
        }
        $said = (new Program(['-n'], 'php/free', 'echo "constructed";'))->said();
        self::assertMatchesRegularExpression('/LogicException: .*curl extension.*apt install php-curl/', $said);
        self::assertStringNotContainsString('constructed', $said);
    }

    public function testAClientNamesEachCurlFunctionThatItCallsIfThatIsDisabled(): void
    {
        $calls = [];
        preg_match_all('/\bcurl_\w+(?=\()/', file_get_contents(__DIR__ . '/../src/Transport.php'), $calls);
        self::assertContains('curl_multi_exec', $calls[0]);
        foreach (array_unique($calls[0]) as $function) {
            $options = ['-d', "disable_functions=$function", '-d', 'display_errors=1'];
            $said = (new Program($options, 'php/free', 'echo "constructed";'))->said();
            self::assertStringContainsString("Remove $function from disable_functions", $said);
            self::assertStringNotContainsString('constructed', $said);
        }
    }

    public function testAnAnswerMayComeInAnyValidFraming(): void
    {
        $framings = [
            fn ($head, $body) => "HTTP/1.1 103 Early Hints\r\nlink: </a>\r\n\r\n$head\r\n\r\n$body",
            fn ($head, $body) => "$head\r\nTransfer-Encoding: chunked\r\n\r\n"
                . sprintf("1\r\n{\r\n%X;x=y\r\n%s\r\n0\r\nDate: today\r\n\r\n", strlen($body) - 1, substr($body, 1)),
        ];
        foreach ($framings as $frame) {
            $proxy = new Proxy();
            $program = new Program([], 'php/free', self::GET, ['LOCKSTEAD_ENDPOINTS' => $proxy->url]);
            self::assertSame('null', $proxy->serve($program, fn ($_, $answer) => $frame(...self::split($answer))));
        }
    }

    public function testAnAnswerWithBrokenFramingOrWithoutBoundsDecidesNothing(): void
    {
        $framings = [
            fn ($head, $body) => "$head\r\ncontent-length: 9999\r\n\r\n$body",
            fn ($head, $body) => "$head\r\ntransfer-encoding: chunked\r\n\r\nxyz\r\n$body\r\n0\r\n\r\n",
            fn ($head, $body) => $head . str_repeat("\r\npadding: 1", 10_000) . "\r\n\r\n$body",
            fn ($head, $body) => "$head\r\n\r\n$body" . str_repeat(' ', 33 << 20),
        ];
        foreach ($framings as $number => $frame) {
            [$proxy, $asked] = [new Proxy(), 0];
            $program = new Program([], 'php/free', self::GET, ['LOCKSTEAD_ENDPOINTS' => $proxy->url]);
            $said = $proxy->serve($program, function ($request, $answer) use ($frame, &$asked) {
                return str_starts_with($request, 'GET /v1') && ++$asked === 1
                    ? $frame(...self::split($answer))
                    : $answer;
            });
            self::assertSame(['null', true], [$said, $asked > 1], "framing $number");
        }
    }

    public function testProxyVariablesAreIgnored(): void
    {
        $unused = new Proxy();
        $environment = ['http_proxy' => $unused->url, 'ALL_PROXY' => $unused->url, 'no_proxy' => '', 'NO_PROXY' => ''];
        self::assertSame('null', (new Program([], 'php/free', self::GET, $environment))->said());
    }

    public function testACertificateMustNameTheIpv6Address(): void
    {
        if (@stream_socket_server('tcp://[::1]:0') === false) {
            self::markTestSkipped('this machine has no IPv6');
        }
        foreach (['IP:::1' => '/^null$/', 'IP:::2' => '/certificate is not trusted/'] as $name => $expected) {
            $certificate = $this->certificate($name);
            $proxy = new Proxy('[::1]', $certificate);
            $environment = ['LOCKSTEAD_ENDPOINTS' => $proxy->url, 'LOCKSTEAD_CA' => $certificate];
            $program = new Program([], 'php/free', self::GET, $environment);
            self::assertMatchesRegularExpression($expected, $proxy->serve($program));
        }
    }

    public function testAKeyFileIsReadAgainWhenItsKeyIsRefused(): void
    {
        [$certificate, $file] = [$this->certificate('IP:127.0.0.1'), $this->file('lsk_old')];
        $proxy = new Proxy(certificate: $certificate);
        $environment = ['LOCKSTEAD_ENDPOINTS' => $proxy->url, 'LOCKSTEAD_CA' => $certificate];
        $program = new Program([], 'php/free', self::GET, $environment + ['LOCKSTEAD_KEY_FILE' => $file]);
        $said = $proxy->serve($program, function (string $request, string $answer) use ($file): string {
            if (str_starts_with($request, 'GET /livez') || str_contains($request, 'Bearer lsk_new')) {
                return $answer;
            }
            file_put_contents($file, "lsk_new\n");
            $head = preg_replace('/ \d{3} /', ' 401 ', self::split($answer)[0], 1);
            return "$head\r\n\r\n" . '{"error":{"code":"unauthenticated","message":"unknown key"}}';
        });
        self::assertSame('null', $said);
    }

    /** @return array{string, string} the head without its length, and the body */
    private static function split(string $answer): array
    {
        return explode("\r\n\r\n", preg_replace('/\r\ncontent-length: \d+/', '', $answer), 2);
    }

    /** A PEM file with a self-signed certificate for this name, and its key. */
    private function certificate(string $name): string
    {
        $config = $this->file("[req]\ndefault_bits=2048\ndistinguished_name=req\n[names]\nsubjectAltName=$name\n");
        $options = ['config' => $config, 'x509_extensions' => 'names', 'digest_alg' => 'sha256'];
        $key = openssl_pkey_new(['private_key_type' => OPENSSL_KEYTYPE_EC, 'curve_name' => 'prime256v1'] + $options);
        $request = openssl_csr_new(['commonName' => 'test'], $key, $options);
        [$public, $private] = ['', ''];
        openssl_x509_export(openssl_csr_sign($request, null, $key, 1, $options), $public);
        openssl_pkey_export($key, $private, null, $options);
        return $this->file($public . $private);
    }

    private function file(string $content): string
    {
        $file = $this->files[] = tmpfile();
        fwrite($file, $content);
        return stream_get_meta_data($file)['uri'];
    }
}
