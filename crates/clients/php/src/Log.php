<?php

declare(strict_types=1);

namespace Lockstead;

use InvalidArgumentException;

/**
 * The program's PSR-3 logger, if it gave one. The type is not named, so that psr/log need not be installed.
 *
 * @internal
 */
final class Log
{
    public function __construct(private readonly ?object $logger)
    {
        if ($logger !== null && !(is_callable([$logger, 'debug']) && is_callable([$logger, 'warning']))) {
            throw new InvalidArgumentException('logger must be a PSR-3 logger, not ' . get_debug_type($logger));
        }
    }

    public function debug(string $message): void
    {
        $this->write('debug', $message);
    }

    public function warning(string $message): void
    {
        $this->write('warning', $message);
    }

    /** A warning that must be seen without a logger too. PHP's error log is stderr unless php.ini names another. */
    public function alert(string $message): void
    {
        if ($this->logger === null && function_exists('error_log')) {
            error_log(self::line($message));
        }
        $this->warning($message);
    }

    private static function line(string $message): string
    {
        return 'Lockstead: ' . Text::printable($message);
    }

    private function write(string $level, string $message): void
    {
        $method = [$this->logger, $level];
        if (is_callable($method)) {
            $method(self::line($message), []);
        }
    }
}
