<?php

declare(strict_types=1);

namespace Lockstead;

use InvalidArgumentException;

/**
 * An API key.
 *
 * @internal
 */
final class TransportKey
{
    /** A JWT has up to 8,192 bytes. The rest is for a BOM, quotes and a line end. */
    private const FILE_BYTES_MAX = 8192 + 64;

    /** @var resource holds the key, because no dump shows what is in a resource */
    private readonly mixed $vault;

    public function __construct(#[\SensitiveParameter] string $secret)
    {
        $secret = trim(trim($secret), '"\'');
        if (preg_match('/[\x00\r\n]/', $secret) === 1) {
            throw new InvalidArgumentException('The key must be a single line of text');
        }
        $this->vault = stream_context_create(['lockstead' => ['key' => $secret]]);
    }

    /** @throws InvalidArgumentException */
    public static function refuseAsPath(string $setting, #[\SensitiveParameter] string $path): void
    {
        // With open_basedir, the warning of file_exists() would show the path.
        $exists = static fn (): bool => file_exists($path);
        if (preg_match('~^[^\w./]*lsk_|\beyJ~', $path) && !(new Warnings())->during($exists)) {
            throw new InvalidArgumentException("$setting must be the path of a file, not the key itself");
        }
    }

    /** @throws InvalidArgumentException */
    public static function fromFile(#[\SensitiveParameter] string $path): self
    {
        self::refuseAsPath('keyFile or LOCKSTEAD_KEY_FILE', $path);
        Environment::forgetStaleLinks($path);
        $warnings = new Warnings();
        $text = $warnings->during(
            static fn (): mixed => file_get_contents($path, length: self::FILE_BYTES_MAX + 1),
        );
        $secret = trim(str_replace("\u{FEFF}", '', (string) $text));
        $problem = match (true) {
            $text === false, $warnings->first !== '' => "can't be read: {$warnings->first}",
            strlen($text) > self::FILE_BYTES_MAX => 'is too long for a key',
            $secret === '' => 'is empty',
            preg_match('/^[!-~]+$/', $secret) !== 1 => 'must be UTF-8, and contain the key and nothing else',
            default => null,
        };
        if ($problem !== null) {
            throw new InvalidArgumentException("The key file $path $problem");
        }
        return new self($secret);
    }

    public function header(): string
    {
        /** @var array{key: string} $options */
        $options = stream_context_get_options($this->vault)['lockstead'];
        return "authorization: Bearer $options[key]";
    }
}
