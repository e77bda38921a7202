<?php

declare(strict_types=1);

namespace Lockstead\Tests;

use PHPUnit\Framework\TestCase;

/** Watches against a scripted node: the format of the stream, resuming, errors and stopping. */
final class WatchTest extends TestCase
{
    private const HEAD = "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n";
    private const STATE = "event: state\ndata: {\"holds\":[]}\nid: 1\n\n";

    /** @var list<string> */
    private array $queries = [];

    protected function setUp(): void
    {
        require_once __DIR__ . '/Program.php';
    }

    public function testChunksMayEndAnywhereAndWhatIsUnknownPasses(): void
    {
        $text = self::STATE . ": alive\n\nevent: new\ndata: ?\nid: 2\n\n" . self::change('ended', 3, "é\u{2028}");
        $code = 'foreach ($client->watchPrefix() as $key => $event) {
            echo "$key $event->type $event->id ", $event->hold["name"] ?? count($event->holds), ";";
            if ($key === 1) break;
        }';
        $said = $this->serve($code, [self::bytewise(str_replace("\n", "\r\n", $text))]);
        self::assertSame("0 state 1 0;1 ended 3 é\u{2028};", $said);
    }

    public function testItResumesAfterTheLastWholeBlockAndWarnsOnce(): void
    {
        $code = '$client = new Lockstead\Client(logger: new class {
            function debug() {}
            function warning() { echo "warning;"; }
        });
        foreach ($client->watch($name, renewals: true, after: "0") as $key => $event) {
            echo "$key $event->id;";
            if ($key === 1) break;
        }';
        $said = $this->serve($code, [
            self::bytewise(self::STATE . ": alive\nid: 2\n\n" . substr(self::change('held', 3), 0, -1)),
            self::error(429, 'overloaded'),
            "HTTP/1.1 403 X\r\n\r\nby the gateway",
            self::bytewise("event: new\nid: 4\n\nevent: end\ndata: {}\n\n" . self::change('held', 9)),
            self::HEAD . "\r\n" . self::change('held', 5),
        ]);
        self::assertSame('0 1;warning;1 5;', $said);
        self::assertSame(array_map(fn ($id) => "name=x&renewals=true&after=$id", [0, 2, 2, 2, 4]), $this->queries);
    }

    public function testAnOutageLastsFromATryInVainToTheNextWholeBlock(): void
    {
        $code = 'foreach ($client->watching(outages: true)->watch($name) as $key => $event) {
            echo "$key $event->type $event->id", strrchr($event->message ?? "", ":"), ";";
            if ($key === 6) break;
        }';
        $said = $this->serve($code, [
            self::error(503, 'no_leader'),
            self::bytewise(self::STATE),
            self::bytewise(": alive\nid: 2\n\n"),
            self::HEAD . "\r\n: cut off\n",
            self::bytewise("event: end\ndata: {}\n\n"),
            self::bytewise(": alive\nid: 3\n\n"),
            self::error(503, 'no_leader'),
            self::bytewise(self::change('held', 4) . self::change('ended', 5)),
        ]);
        $outages = '1 disconnected 1: it closed the connection;2 reconnected 1;3 disconnected 1: no_leader;';
        self::assertSame("0 state 1;{$outages}4 reconnected 1;5 held 4;6 ended 5;", $said);
    }

    public function testErrors(): void
    {
        $code = 'foreach (["\xff", "x", "x", "x"] as $name) {
            try {
                iterator_to_array((new Lockstead\Client(timeout: 0))->watch($name));
            } catch (Lockstead\LocksteadException $error) {
                echo $error->getMessage(), ";";
            }
        }';
        $said = $this->serve($code, [
            self::error(404, 'not_found'),
            self::bytewise(self::STATE),
            self::error(403, 'forbidden'),
            "HTTP/1.1 200 OK\r\n\r\n<html>",
        ]);
        self::assertMatchesRegularExpression('/UTF-8;.*the paths.*;forbidden;No node.*not an event stream;$/', $said);
    }

    public function testLeavingTheLoopClosesTheConnection(): void
    {
        [$server, $program] = self::start('foreach ($client->watch($name) as $event) break; sleep(60);');
        $socket = stream_socket_accept($server, 30);
        fwrite($socket, self::bytewise(self::STATE));
        stream_set_timeout($socket, 10);
        stream_get_contents($socket);
        self::assertSame([true, false], [feof($socket), $program->isOver()]);
    }

    /**
     * Answers one connection with each response and closes it. Returns what the program has printed.
     *
     * @param list<string> $responses
     */
    private function serve(string $code, array $responses): string
    {
        [$server, $program] = self::start($code);
        foreach ($responses as $response) {
            $socket = stream_socket_accept($server, 30);
            $this->queries[] = preg_split('/[? ]/', stream_get_line($socket, 1 << 16, "\r\n\r\n"))[2];
            fwrite($socket, $response);
            fclose($socket);
        }
        // A program that wants more events would try for ever.
        for ($end = time() + 30; !$program->isOver(); usleep(5000)) {
            if (time() > $end) {
                self::fail('The program does not end');
            }
        }
        return $program->said();
    }

    /** @return array{resource, Program} */
    private static function start(string $code): array
    {
        $server = stream_socket_server('tcp://127.0.0.1:0');
        $environment = ['LOCKSTEAD_ENDPOINTS' => stream_socket_get_name($server, false)];
        return [$server, new Program([], 'x', $code, $environment)];
    }

    private static function bytewise(string $text): string
    {
        return self::HEAD . "transfer-encoding: chunked\r\n\r\n" . preg_replace('/./s', "1\r\n\$0\r\n", $text);
    }

    private static function change(string $type, int $id, string $name = 'x'): string
    {
        $hold = "{\"name\":\"$name\",\"fence\":7,\"expires_in_ms\":1,\"why\":\"new\"}";
        return "event: $type\ndata: $hold\nid: $id\n\n";
    }

    private static function error(int $status, string $code): string
    {
        $body = json_encode(['error' => ['code' => $code, 'message' => $code]]);
        return "HTTP/1.1 $status X\r\nlockstead-cluster: c\r\n\r\n$body";
    }
}
