<?php

declare(strict_types=1);

namespace Lockstead;

use Closure;

/**
 * A release in flight. An acquire that interrupts it can't wait for it, so that acquire sends a copy. Once the copy is
 * answered, the token is gone, and the first request can't free a later grant. If the copy fails, so does the acquire:
 * the interrupted release would go on afterwards, learn the number of the new use, and end that use.
 *
 * @internal
 */
final class RegistryRelease
{
    private bool $hasCopy = false;
    private bool $isComplete = false;

    /**
     * @param Closure(): bool $prepare runs before the release or a copy is sent, and says whether to send it. By then
     *                                 the release is in the registry, so no acquire can slip in after the decision.
     */
    public function __construct(
        public readonly RetryCluster $cluster,
        public readonly string $name,
        private readonly string $token,
        private readonly Closure $prepare,
    ) {
    }

    /** @throws LocksteadException */
    public function send(float $until): void
    {
        $registry = Registry::current();
        try {
            $registry->addRelease($this);
            $answer = ($this->prepare)() ? $this->ask($until) : null;
            if (!$this->hasCopy || $answer?->code !== 'not_holder') {
                $answer?->orThrow();
            }
        } catch (UnavailableException $error) {
            // The copy may have used up all the time.
            if (!$this->isComplete) {
                throw $error;
            }
        } finally {
            $registry->removeRelease($this);
        }
    }

    /** @throws LocksteadException for the acquire, which has sent nothing yet */
    public function complete(float $until): void
    {
        if ($this->isComplete || !($this->prepare)()) {
            return;
        }
        $this->hasCopy = true;
        try {
            $answer = $this->ask($until);
        } catch (UnavailableException $error) {
            throw new UnavailableException($error->getMessage(), false, $error->isStranger);
        }
        if ($answer->code !== 'not_holder') {
            $answer->orThrow();
        }
        $this->isComplete = true;
    }

    /** Repeats the request with the number that `other_use` names, for as long as there is time. */
    private function ask(float $until): Answer
    {
        Registry::current()->revokeForAcquires($this->token);
        $body = ['name' => $this->name, 'token' => $this->token];
        $maybeDone = false;
        do {
            $call = new RetryLoop($this->cluster, new Request(Request::RELEASE, $body, $until));
            $call->maybeDone = $maybeDone;
            $answer = $call->run();
            if ($answer->code !== 'other_use' || !Answer::has($answer->fields, ['use_number' => 'int'])) {
                return $answer;
            }
            $maybeDone = $call->maybeDone;
            $body['use_number'] = $answer->int('use_number');
        } while (Clock::now() < $until);
        $message = "The release of \"$this->name\" has timed out, because its owner acquired it again.";
        throw new UnavailableException($message, $maybeDone);
    }
}
