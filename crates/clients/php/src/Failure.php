<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The reason why a try has failed. Another try may still succeed.
 *
 * @internal
 */
final class Failure
{
    /**
     * @param bool  $isStranger    something else than a node has answered, and not as a proxy that lacks its nodes
     * @param bool  $isPermanent   the scheme or the certificate is wrong, so another try won't help
     * @param bool  $isNothingDone a node says that the request has changed nothing
     * @param bool  $isClockAhead  a node says that the caller's time is ahead of its own
     * @param float $retryAfter    the pause that an overloaded node asks for, in seconds
     */
    public function __construct(
        public readonly string $message,
        public readonly bool $isStranger = false,
        public readonly bool $isPermanent = false,
        public readonly bool $isNothingDone = false,
        public readonly bool $isClockAhead = false,
        public readonly float $retryAfter = 0.0,
    ) {
    }

    public static function ofCertificate(string $why): self
    {
        $why = Text::quoted($why);
        return new self("its certificate is not trusted: is LOCKSTEAD_CA right? ($why)", true, true);
    }

    /** @param string $why the words of the TLS library */
    public static function ofHandshake(string $why): self
    {
        $why = Text::quoted($why);
        if (preg_match('/wrong version number|packet length too long|unknown protocol|record layer/i', $why) === 1) {
            return new self("it doesn't speak TLS: try http:// ($why)", true, true);
        }
        // A proxy that lacks its nodes closes the connection without an alert.
        return new self("the TLS handshake failed: $why", str_contains($why, 'alert'));
    }

    /** @param string $bytes the beginning of an answer that is not HTTP */
    public static function ofGarbage(string $bytes): self
    {
        $isTlsAlert = str_starts_with($bytes, "\x15\x03");
        return new self("it doesn't speak HTTP: try https://", true, $isTlsAlert);
    }
}
