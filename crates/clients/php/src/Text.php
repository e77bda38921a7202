<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * Strings from outside, made fit for a request or a message.
 *
 * @internal
 */
final class Text
{
    private const QUOTED_BYTES_MAX = 200;
    private const UNPRINTABLE = '/[\p{C}\p{Zl}\p{Zp}]/u';

    /** The beginning of a string, as valid UTF-8. */
    public static function cut(string $text, int $bytes): string
    {
        // JSON leaves out the character that was cut in two.
        $flags = JSON_INVALID_UTF8_IGNORE | JSON_THROW_ON_ERROR;
        return (string) json_decode(json_encode(substr($text, 0, $bytes), $flags));
    }

    /** Replaces the characters that could steer a terminal or forge a line in a log. */
    public static function printable(string $text): string
    {
        return (string) preg_replace(self::UNPRINTABLE, '?', self::cut($text, strlen($text)));
    }

    /** As printable(), but writes those characters as in C, such as \n or \033. */
    public static function escaped(string $text): string
    {
        $escape = static fn (array $found): string => addcslashes((string) $found[0], "\0..\377");
        return (string) preg_replace_callback(self::UNPRINTABLE, $escape, self::cut($text, strlen($text)));
    }

    /** Shortens a proxy's text, and hides keys, tokens and request ids, because a proxy may echo the request. */
    public static function quoted(string $text): string
    {
        $text = (string) preg_replace('/(lsk_|eyJ)[\w.-]+|[\da-f]{32}/', '(hidden)', $text);
        return self::printable(self::cut($text, self::QUOTED_BYTES_MAX));
    }
}
