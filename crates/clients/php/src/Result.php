<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The outcome of a run of a scheduled job, which its release records.
 *
 * @internal
 */
enum Result: string
{
    case Done = 'done';
    case Failed = 'failed';
}
