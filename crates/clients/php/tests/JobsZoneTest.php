<?php

declare(strict_types=1);

namespace Lockstead\Tests;

use Lockstead\Client;
use PHPUnit\Framework\TestCase;

/** The zone of a host. Each program runs in a mount namespace, in which it has its own /etc. */
final class JobsZoneTest extends TestCase
{
    private const OWN_ETC = 'mount -t tmpfs none "$0"; (cd "$0"; mkdir u w; '
        . 'mount -t overlay overlay -o lowerdir=/etc,upperdir=u,workdir=w /etc); '
        . 'L=/etc/localtime; N=/etc/timezone; Z=/usr/share/zoneinfo; rm -f $L $N; unset TZ';
    private const LINK = 'ln -s $Z/Etc/UTC $L';
    /** What `-v /etc/localtime:/etc/localtime` makes of a container on a host in Tokyo. */
    private const CONTAINER = self::LINK . '; mount --bind $Z/Asia/Tokyo $Z/Etc/UTC';
    private const BOTH_CALLS = '$client->scheduled("@daily")->with($name, fn () => null);
        $client->declareJob($name, "@daily");';

    private string $name;
    private string $folder;

    protected function setUp(): void
    {
        require_once __DIR__ . '/Program.php';
        require_once __DIR__ . '/Proxy.php';
        $this->name = 'php/' . bin2hex(random_bytes(8));
        mkdir($this->folder = sys_get_temp_dir() . '/' . basename($this->name));
        $probe = 'unshare -rm sh -ec ' . escapeshellarg(self::OWN_ETC) . ' ' . escapeshellarg($this->folder);
        if (shell_exec("$probe 2>&1") !== null) {
            self::markTestSkipped('needs mount namespaces');
        }
    }

    protected function tearDown(): void
    {
        rmdir($this->folder);
    }

    public static function hosts(): array
    {
        $named = 'echo Etc/UTC >$N; ';
        return [
            'a container' => [self::CONTAINER, 'Etc/UTC JST-9'],
            'TZ names the file' => [self::CONTAINER . '; export TZ=:$L', 'Etc/UTC JST-9'],
            'TZ names a zone' => [self::CONTAINER . '; export TZ=Europe/Berlin', 'Europe/Berlin'],
            'a copy' => [$named . 'cp $Z/Asia/Tokyo $L', 'Etc/UTC JST-9'],
            'a copy of UTC' => ['echo Asia/Tokyo >$N; cp $Z/Etc/UTC $L', 'Asia/Tokyo UTC0'],
            'UTC' => [self::LINK, 'Etc/UTC'],
            'no file' => ['true', 'UTC'],
            'a folder' => [$named . 'mkdir $0/empty; ln -s $0/empty $L', 'Etc/UTC'],
            'version 1' => [$named . 'printf "TZif\0\nJST-9\n" >$L', 'Etc/UTC'],
            'a control character' => [$named . 'printf "TZif2\nJST\t-9\n" >$L', 'Etc/UTC'],
            'a long rule' => [$named . 'printf "TZif2\n%0129d\n" 0 >$L', 'Etc/UTC'],
            'a long file' => [$named . 'printf "TZif2%0262144d\nJST-9\n" 0 >$L', 'Etc/UTC'],
        ];
    }

    /** @dataProvider hosts */
    public function testAGuessComesWithTheRuleOfTheClock(string $setup, string $zone): void
    {
        self::assertSame([$zone, $zone], $this->zonesSent($setup, self::BOTH_CALLS));
    }

    public function testAScheduledClientFollowsAChangeOfTheZone(): void
    {
        $code = '$job = $client->scheduled("@daily");
            exec("ln -sf /usr/share/zoneinfo/Asia/Shanghai /etc/localtime");
            $job->with($name, fn () => null);';
        self::assertSame(['Asia/Shanghai CST-8'], $this->zonesSent('ln -s $Z/Asia/Tokyo $L', $code));
    }

    public function testTheZoneOfTheCallerIsNoGuess(): void
    {
        $code = str_replace('"@daily"', '"@daily", new DateTimeZone("UTC")', self::BOTH_CALLS);
        self::assertSame(['UTC', 'UTC'], $this->zonesSent(self::CONTAINER, $code));
    }

    public function testWindowsIsAskedThroughIntlAndNeverTakenForUtc(): void
    {
        $windows = 'define("Lockstead\\\\PHP_OS_FAMILY", "Windows");';
        $intl = 'class IntlTimeZone {
            static function createDefault() { return new self(); }
            function getID() { return "%s"; }
        }';
        // Without php.ini the real extension is not loaded. Nor is curl, unless it is compiled in.
        $hasCurl = (new Program(['-n'], $this->name, ''))->said() === '';
        $options = ['-n', ...($hasCurl ? [] : ['-d', 'extension=curl']), '-d', 'date.timezone=Europe/Berlin'];
        $said = fn (string $code) => $this->onHost('true', $windows . $code . self::BOTH_CALLS, $options)->said();
        self::assertStringContainsString("Can't tell this host's time zone", $said(''));
        self::assertStringContainsString("Can't tell this host's time zone", $said(sprintf($intl, 'Etc/Unknown')));
        self::assertSame('', $said(sprintf($intl, 'Asia/Tokyo')));
        self::assertSame('Asia/Tokyo', (new Client())->getJob($this->name)['zone']);
    }

    public function testAContainerRunsItsJobByTheClockOfItsHost(): void
    {
        $code = '$client->scheduled("0 3 * * *", at: new DateTimeImmutable("2024-07-01T12:00:00Z"))
            ->with($name, fn ($lock) => print $lock->period->format("c"));';
        $said = $this->onHost(self::CONTAINER, $code)->said();
        self::assertMatchesRegularExpression('~^Lockstead: .*Etc/UTC.*\n2024-06-30T18:00:00\+00:00$~', $said);
    }

    public function testTimesAreTrueIfTheFileOfUtcIsNot(): void
    {
        $code = '$job = $client->scheduled("0 3 * * *", "UTC", new DateTimeImmutable("2024-07-01T23:00:00Z"));
            echo $job->with($name, fn ($lock) => $lock->period->format("U e")), "\n";
            try { $job->lock($name); } catch (Lockstead\AlreadyDoneException $done) {
                echo $done->nextPeriod->format("c"), "\n", substr(strstr($done->getMessage(), "period"), 7, 24), "\n";
            }
            $start = time();
            $now = $client->scheduled("* * * * * *", "UTC")->with("$name/now", fn ($lock) => $lock->period);
            var_export($start <= $now->getTimestamp() && $now->getTimestamp() <= time() + 1);';
        $rest = "\n2024-07-02T03:00:00+00:00\n2024-07-01T03:00:00.000Z\ntrue";
        // A PHP with its own zone data has a true UTC in the container too.
        $said = str_replace(' UTC', ' +00:00', $this->onHost(self::CONTAINER, $code)->said());
        self::assertSame("1719802800 +00:00$rest", $said);
        $this->name .= '/true';
        self::assertSame("1719802800 UTC$rest", $this->onHost(self::LINK, $code)->said());
    }

    private function onHost(string $setup, string $code, array $options = [], array $environment = []): Program
    {
        $under = ['unshare', '-rm', 'sh', '-ec', self::OWN_ETC . "; $setup; exec \"\$@\"", $this->folder];
        return new Program($options, $this->name, $code, $environment, $under);
    }

    /** The zone and rule of each request. */
    private function zonesSent(string $setup, string $code): array
    {
        [$proxy, $sent] = [new Proxy(), []];
        $note = function (string $request, string $answer) use (&$sent): string {
            $fields = json_decode(explode("\r\n\r\n", $request)[1], true);
            if (isset($fields['schedule'])) {
                // A slow answer makes the client send a copy.
                $sent[strtok($request, "\r")] = trim("$fields[zone] " . ($fields['zone_rule'] ?? ''));
            }
            return $answer;
        };
        $proxy->serve($this->onHost($setup, $code, [], ['LOCKSTEAD_ENDPOINTS' => $proxy->url]), $note);
        return array_values($sent);
    }
}
