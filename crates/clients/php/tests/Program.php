<?php

declare(strict_types=1);

namespace Lockstead\Tests;

/** A PHP process that has a `$client` and the `$name` of a lock. */
final class Program
{
    /** @var resource */
    private $process;
    /** @var resource */
    private $output;
    private string $said = '';

    /**
     * @param list<string>          $options
     * @param array<string, string> $environment
     * @param list<string>          $under       a command that starts PHP
     */
    public function __construct(array $options, string $name, string $code, array $environment = [], array $under = [])
    {
        $start = 'require "autoload.php"; $client = new Lockstead\Client(timeout: 30); $name = $argv[1];';
        $command = [...$under, PHP_BINARY, '-d', 'error_reporting=-1', ...$options, '-r', $start . $code, $name];
        [$files, $pipes] = [[1 => ['pipe', 'w'], 2 => ['redirect', 1]], []];
        $this->process = proc_open($command, $files, $pipes, dirname(__DIR__), $environment + getenv());
        $this->output = $pipes[1];
        stream_set_blocking($this->output, false);
    }

    public function signal(int $signal): void
    {
        proc_terminate($this->process, $signal);
    }

    public function isOver(): bool
    {
        $this->said .= stream_get_contents($this->output);
        return feof($this->output);
    }

    /** Waits for the end, and returns what was printed. */
    public function said(): string
    {
        stream_set_blocking($this->output, true);
        $this->isOver();
        return $this->said;
    }

    public function __destruct()
    {
        if (proc_get_status($this->process)['running']) {
            $this->signal(9);
        }
        proc_close($this->process);
    }
}
