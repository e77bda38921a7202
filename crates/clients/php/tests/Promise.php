<?php

declare(strict_types=1);

namespace Lockstead\Tests;

/** As much of Guzzle's promise as the client looks at. */
final class Promise
{
    public function __construct(private readonly string $state)
    {
    }

    public function then(): void
    {
    }

    public function getState(): string
    {
        return $this->state;
    }
}
