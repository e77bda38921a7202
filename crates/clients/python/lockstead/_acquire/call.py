"""One acquire, from its turn in the admission to a valid grant. The retry loop sends its polls."""

import functools
import math
import secrets

from .._admission.admission import AdmissionEntry
from .._cleanup.cancel import CleanupCancel
from .._cleanup.queue import quietly
from .._jobs.warnings import pass_on_warnings, warn_of_other_schedule
from .._jobs.zone import host_zone
from .._platform import log
from .._platform.caller import Caller
from .._platform.steps import Steps, Wait, now
from .._protocol.requests import Terms
from .._protocol.responses import ACQUIRE, as_error, as_pool_error
from .._protocol.values import Json
from .._registry import caller_holds, registry
from .._registry.registry import Claim, Release
from .._renewer.hold import Hold, deadline_of
from .._retry.loop import Budget, Reply, RetryLoop, learn_cluster
from ..errors import Error, Unavailable
from .state import ClientState

# How often an acquire looks whether its owner's release is over.
RELEASE_POLL = 0.005


class AcquireCall:
    """An acquire under way, and what would have to be undone if it ended now.

    Make it in the thread or task that takes the lock. `blocks` says that the caller won't use asyncio.
    """

    def __init__(self, client: ClientState, terms: Terms, *, blocks: bool, is_for_guard: bool) -> None:
        self.client = client
        self.claim = Claim(terms, client.cluster, Caller(blocks=blocks), is_for_guard=is_for_guard)
        # The cancel of the request, for as long as a copy of it may have a grant or a place in the queue.
        self._cancel: CleanupCancel | None = None
        self._hold: Hold | None = None
        # The header `lockstead-holds`. Only an acquire with a wait has one.
        self._caller_holds = caller_holds.header(self.claim.caller, client.cluster) if terms.wait else ""
        if not is_for_guard:
            caller_holds.note_bare_token()

    def run(self) -> Steps[Hold]:
        """Takes a lock. If this raises or is interrupted, run `undo`."""
        claim = self.claim
        request = claim.terms.request(host_zone)  # Only once, so that every try asks for the same period.
        budget = Budget.of(self.client.timeout, claim.terms.wait)
        admissions = self.client.admissions(blocks=claim.caller.blocks)

        def with_place() -> Steps[Hold]:
            return admissions.acquires.run(budget.end, functools.partial(self._acquire, request, budget))

        def try_once(entry: AdmissionEntry) -> Steps[Hold | None]:
            call = functools.partial(self._acquire, request, budget.without_wait(), entry)
            return admissions.waiters.try_once(claim.terms, budget.started, call)

        if not claim.terms.wait:
            return (yield from with_place())
        if admissions.waiters.may_have_room(claim.terms):
            if hold := (yield from admissions.acquires.run(budget.end, try_once)):
                return hold
            yield from self.undo()
        return (yield from admissions.waiters.run(claim.terms, self._caller_holds, budget.wait_end, with_place))

    def undo(self) -> Steps[None]:
        """Gives back what an acquire has got, or may have got, although it didn't return."""
        if self._hold:
            self._hold.give_up()
        for release in registry.withdraw(self.claim, unused=self._hold):
            yield from self.client.clean_up(functools.partial(_send_late, release))
        if cancel := self._cancel:
            yield from self._run_cancel(cancel)
            self._cancel = None

    def _acquire(self, request: Json, budget: Budget, entry: AdmissionEntry) -> Steps[Hold]:
        claim, terms = self.claim, self.claim.terms
        budget = budget._replace(end=budget.end + entry.extra_time)
        yield from learn_cluster(claim.cluster, budget, entry.note_trouble)
        yield from self.client.check_keep(terms, budget, entry)
        _warn_if_waiting_for_itself(claim)
        registry.begin(claim)
        while True:
            yield from _wait_for_release(claim, budget)
            copy = {**request, "request_id": secrets.token_hex(16)}
            if registry.is_nested(claim):  # Any labels would replace those of the outer guard.
                del copy["metadata"]
            self._cancel = cancel = CleanupCancel(claim.cluster, copy, budget.pid)
            reply, is_unsure = yield from self._ask_for_lock(copy, budget, entry)
            pass_on_warnings(terms.names[0], reply.answer)
            if reply.answer.status != 200:
                warn_of_other_schedule(terms, reply.answer)
                raise (as_pool_error if terms.is_pool else as_error)(reply.answer, terms.names[0])
            if (valid_for := deadline_of(reply) - now()) > 0:
                if is_unsure:  # Nobody renews the lock during this wait.
                    yield from self._run_cancel(cancel, reply.answer.body["fence"], within=valid_for / 8)
                if hold := self._accept(reply):
                    return hold
                continue
            yield from self._run_cancel(cancel)  # The cluster may count this grant for longer than we may.
            self._cancel = None
            if now() > budget.end:
                raise Unavailable("the answer came after the lock had expired: use a longer ttl")

    def _ask_for_lock(self, request: Json, budget: Budget, entry: AdmissionEntry) -> Steps[tuple[Reply, bool]]:
        """Returns the deciding reply, and whether another copy of the request may have taken effect.

        A busy client tries without a wait first, so that an acquire of a free lock keeps its place until the answer.
        """
        is_unsure = has_place = False
        for tries_first in [True, False] if entry.is_busy else [False]:
            if not tries_first and now() < budget.wait_end:  # Waiters would otherwise block free locks.
                entry.leave()
            retry = RetryLoop(
                self.claim.cluster,
                ACQUIRE,
                request,
                budget,
                tries_first=tries_first,
                is_in_crowd=entry.is_busy,
                caller_holds=self._caller_holds,
                on_trouble=entry.note_trouble,
            )
            try:
                reply = yield from retry.run()
            except Error:
                if not (is_unsure or has_place or retry.is_unsure or retry.is_between_polls):
                    self._cancel = None
                raise
            is_unsure, has_place = is_unsure or retry.is_unsure, retry.is_between_polls
            if reply.answer.status == 200:
                entry.note_grant(reply.answer.body)
            entry.note_answer(reply.answer)
            if reply.answer.code != "held" or not has_place:
                break
        if reply.answer.status != 200 and not is_unsure:
            self._cancel = None
        return reply, is_unsure

    def _accept(self, grant: Reply) -> Hold | None:
        """The hold of a grant, or None if this process has begun to release its token meanwhile."""
        claim = self.claim
        self._hold = hold = Hold(claim.terms, claim.cluster, claim.caller, grant)
        if claim.is_for_guard:
            registry.add(hold)
        elif claim.terms.owner is not None:
            registry.join_bare(claim, hold.token)
        if hold.token in claim.freed:
            hold.give_up()
            registry.forget(hold)
            return None
        # These are of other tokens, so the caller need not wait for them.
        for release in registry.withdraw(claim):
            self.client.background.thread.add(quietly(_send_late(release)))
        return hold

    def _run_cancel(
        self, cancel: CleanupCancel, except_fence: int | None = None, within: float = math.inf
    ) -> Steps[None]:
        background = self.client.background
        return cancel.run(background.cleanup, background.groups, except_fence, within)


def _send_late(release: Release) -> Steps[None]:
    """Sends a release that was put off, through the client of its guard, unless that is being done already."""
    if send := release.send_late:
        yield from send(release)


def _wait_for_release(claim: Claim, budget: Budget) -> Steps[None]:
    """Otherwise an owner could get a token that is about to be freed."""
    claim.freed.clear()
    while registry.must_wait(claim):
        if now() > budget.end:
            raise Unavailable(f"no node has answered the release of {claim.terms.names[0]!r}, which has to come first")
        yield Wait(now() + RELEASE_POLL)


def _warn_if_waiting_for_itself(claim: Claim) -> None:
    terms = claim.terms
    filled = [name for name in terms.names if terms.wait and _is_in_own_way(claim, name)]
    if not filled:
        return
    held = f"is already held by this {claim.caller.kind}, which now waits for itself"
    if not terms.is_pool:
        log.warn_aloud(f'the lock "{filled[0]}" {held}; give both calls the same owner and terms to nest them')
    elif len(filled) == len(terms.names):
        log.warn_aloud(f'every lock of the pool with "{filled[0]}" {held}')


def _is_in_own_way(claim: Claim, name: str) -> bool:
    holds = [hold for hold in registry.holds(name, claim.cluster) if claim.caller.holds_up(hold.caller)]
    return not claim.terms.fits_beside({hold.token: hold.terms for hold in holds}.values())
