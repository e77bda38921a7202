<?php

declare(strict_types=1);

namespace Lockstead;

use Closure;

/**
 * A release in flight. An acquire that interrupts it can't wait for it, so that acquire sends a copy. Once the copy is
 * answered, the token is gone, and the first request can't free a later grant.
 *
 * @internal
 */
final class Release
{
    private bool $hasCopy = false;
    private bool $isComplete = false;

    /**
     * @param Closure(): bool $prepare runs before the release or a copy is sent, and says whether to send it. By then
     *                                 the release is in the registry, so no acquire can slip in after the decision.
     * @param bool $mayHaveOwner whether a later acquire may get the same token
     */
    public function __construct(
        public readonly Cluster $cluster,
        public readonly string $name,
        private readonly string $token,
        private readonly Closure $prepare,
        private readonly bool $mayHaveOwner = true,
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
        } catch (UnavailableException $trouble) {
            // The copy may have used up all the time.
            if (!$this->isComplete) {
                throw $trouble;
            }
        } finally {
            $registry->removeRelease($this);
        }
    }

    /** @throws UnavailableException for the acquire, which has sent nothing yet */
    public function complete(float $until): void
    {
        if ($this->isComplete || !($this->prepare)()) {
            return;
        }
        $this->hasCopy = true;
        try {
            $this->isComplete = in_array($this->ask($until)->code, [null, 'not_holder'], true);
        } catch (UnavailableException $trouble) {
            throw new UnavailableException($trouble->getMessage(), false, $trouble->isStranger);
        }
    }

    private function ask(float $until): Answer
    {
        $request = new Request(Request::RELEASE, ['name' => $this->name, 'token' => $this->token], $until);
        $isNewNote = $this->mayHaveOwner && LateReleases::add($this->name, $this->token);
        Registry::current()->revokeForAcquires($this->token);
        $answer = (new Call($this->cluster, $request))->run();
        if ($isNewNote && in_array($answer->code, [null, 'not_holder'], true)) {
            LateReleases::remove($this->name, $this->token);
        }
        return $answer;
    }
}
