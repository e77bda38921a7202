<?php

declare(strict_types=1);

namespace Lockstead;

use InvalidArgumentException;

/**
 * The API keys of a client. The options come first, then LOCKSTEAD_KEY_FILE, then LOCKSTEAD_KEY.
 *
 * A program may inherit a LOCKSTEAD_KEY_FILE that is meant for the command line. So the variable is ignored with http
 * endpoints, and LOCKSTEAD_KEY stands in if the file is unusable or its key is refused.
 *
 * @internal
 */
final class Keys
{
    private ?Key $given = null;
    private ?Key $inFile = null;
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
        $file ??= $key === null ? Environment::setting('KEY_FILE') : '';
        $key ??= $hasFile ? '' : Environment::setting('KEY');
        if (!$isSecure && ($key !== '' || $hasFile)) {
            $advice = 'use https endpoints, or no key (see LOCKSTEAD_KEY)';
            throw new InvalidArgumentException("A key is only sent over https: $advice");
        }
        $this->given = trim($key) === '' ? null : new Key($key);
        if ($file === '') {
            return;
        }
        if (!$isSecure) {
            $log->warning('LOCKSTEAD_KEY_FILE is ignored, because a key is only sent over https');
            return;
        }
        try {
            $this->inFile = Key::fromFile($file);
            $this->path = $file;
        } catch (InvalidArgumentException $unusable) {
            if ($this->given === null) {
                throw $unusable;
            }
            $log->warning("{$unusable->getMessage()}. Using LOCKSTEAD_KEY instead");
        }
    }

    public function first(): ?Key
    {
        return $this->inFile ?? $this->given;
    }

    /**
     * Finds another key to try. The file is read again, because its key may have been rotated.
     *
     * @param list<Key> $refused
     */
    public function otherThan(array $refused): ?Key
    {
        try {
            $this->inFile = $this->path === '' ? null : Key::fromFile($this->path);
        } catch (InvalidArgumentException) {
            // The file may be in the middle of a rewrite. The cluster's refusal is the error to report.
        }
        $headers = array_map(static fn (Key $key): string => $key->header(), $refused);
        foreach ([$this->inFile, $this->given] as $key) {
            if ($key !== null && !in_array($key->header(), $headers, true)) {
                return $key;
            }
        }
        return null;
    }
}
