<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The process in which something began.
 *
 * A call lives on in a child if a signal handler forks, or if the call's fiber or generator was suspended at the fork.
 * If it went on there, it would read the parent's responses, and get its locks too.
 *
 * @internal
 */
final class Process
{
    private readonly int|false $id;

    public function __construct()
    {
        $this->id = getmypid();
    }

    /** Whether the code that runs now is in a forked child of this process. */
    public function isInherited(): bool
    {
        return getmypid() !== $this->id;
    }

    /** @throws UnavailableException */
    public function stopInChild(): void
    {
        if ($this->isInherited()) {
            $message = 'The process was forked during the call, which goes on only in the parent';
            throw new UnavailableException($message, maybeDone: true);
        }
    }
}
