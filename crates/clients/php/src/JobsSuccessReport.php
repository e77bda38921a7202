<?php

declare(strict_types=1);

namespace Lockstead;

/**
 * The release that records a run of a scheduled job as done. Without that record the job runs again, so the release is
 * repeated until the lease ends.
 *
 * @internal
 */
final class JobsSuccessReport
{
    public function __construct(
        private readonly RetryCluster $cluster,
        private readonly string $name,
        private readonly int $fence,
    ) {
    }

    /** @throws NotHolderException if the success is not recorded, or if that stays unknown */
    public function deliver(Request $release): void
    {
        $process = new Process();
        $error = null;
        try {
            // RetryLoop turns `not_holder` after a repeat into an answer without fields.
            if ((new RetryLoop($this->cluster, $release))->run()->orThrow()->fields !== []) {
                return;
            }
        } catch (LocksteadException $caught) {
            $error = $caught;
        }
        $process->stopInChild();
        if (!$this->isRecorded()) {
            $cause = $error?->getMessage() ?? 'the lock was gone when the release was repeated';
            $code = $error?->errorCode ?? 'not_holder';
            throw new NotHolderException("the cluster did not confirm the success ($cause)", $code, $error);
        }
    }

    /** A try whose answer was lost may have ended the lock. Only the job's record tells that from a broken lock. */
    private function isRecorded(): bool
    {
        try {
            $success = $this->cluster->ask(Request::JOB . rawurlencode($this->name))->lastSuccess();
            return $success !== null && $success['fence'] === $this->fence;
        } catch (LocksteadException) {
            return false;
        }
    }
}
