<?php

declare(strict_types=1);

namespace Lockstead;

use InvalidArgumentException;

/**
 * The API key of a client, and the check of its CA file.
 *
 * For the key, the options come first, then LOCKSTEAD_KEY, then LOCKSTEAD_KEY_FILE.
 *
 * A program may inherit a LOCKSTEAD_KEY_FILE that is meant for the command line. So the variable is ignored with http
 * endpoints.
 *
 * @internal
 */
final class TransportCredentials
{
    private ?TransportKey $current = null;
    private string $path = '';

    public function __construct(
        #[\SensitiveParameter] ?string $key,
        #[\SensitiveParameter] ?string $file,
        bool $isSecure,
        Log $log,
    ) {
        $hasFile = ($file ?? '') !== '';
        if ($hasFile && ($key ?? '') !== '') {
            throw new InvalidArgumentException('Give either key or keyFile, not both');
        }
        if ($key === null && !$hasFile) {
            $key = Environment::setting('KEY');
            $file = trim($key) === '' ? Environment::setting('KEY_FILE') : '';
        }
        [$key, $file] = [$key ?? '', $file ?? ''];
        if (!$isSecure && ($key !== '' || $hasFile)) {
            $advice = 'use https endpoints, or no key (see LOCKSTEAD_KEY)';
            throw new InvalidArgumentException("A key is only sent over https: $advice");
        }
        $this->current = trim($key) === '' ? null : new TransportKey($key);
        if ($file === '') {
            return;
        }
        if (!$isSecure) {
            $log->warning('LOCKSTEAD_KEY_FILE is ignored, because a key is only sent over https');
            return;
        }
        $this->current = TransportKey::fromFile($file);
        $this->path = $file;
    }

    /** OpenSSL reads the file only for a connection, and its error would look like the fault of the node. */
    public static function checkCa(#[\SensitiveParameter] string $ca): void
    {
        TransportKey::refuseAsPath('ca or LOCKSTEAD_CA', $ca);
        Environment::forgetStaleLinks($ca);
        if (!is_readable($ca)) {
            throw new InvalidArgumentException("The certificates to trust can't be read from $ca");
        }
        // A pipe can be read only once.
        if (is_file($ca) && preg_match('/CERTIFICATE-----\s*\n/', (string) file_get_contents($ca)) !== 1) {
            throw new InvalidArgumentException("The certificates in $ca must be PEM in UTF-8, with LF or CRLF");
        }
    }

    public function first(): ?TransportKey
    {
        return $this->current;
    }

    /**
     * Finds another key to try. The file is read again, because its key may have been rotated.
     *
     * @param list<TransportKey> $refused
     */
    public function otherThan(array $refused): ?TransportKey
    {
        if ($this->path !== '') {
            // In a thread-safe build of PHP, is_file() uses the remembered target too.
            Environment::forgetStaleLinks($this->path);
        }
        try {
            // A pipe can be read only once.
            $this->current = is_file($this->path) ? TransportKey::fromFile($this->path) : $this->current;
        } catch (InvalidArgumentException) {
            // The file may be in the middle of a rewrite. The cluster's refusal is the error to report.
        }
        $headers = array_map(static fn (TransportKey $key): string => $key->header(), $refused);
        return in_array($this->current?->header(), $headers, true) ? null : $this->current;
    }
}
