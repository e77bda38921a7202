"""The release of a lock, by its guard or by its bare token."""

import functools
import math

from .._acquire.state import ClientState
from .._admission.admission import AdmissionEntry
from .._cluster import Cluster
from .._jobs.result import record_success
from .._platform.steps import Steps, now
from .._protocol.requests import proof
from .._protocol.responses import RELEASE, Answer, body_of, use_number_of
from .._protocol.values import Json
from .._registry import registry
from .._registry.registry import DeferredRelease, Release
from .._renewer.hold import Ending, Hold
from .._retry.loop import ANSWER_MAX, Budget, RetryLoop, learn_cluster
from ..errors import Error, Unavailable
from .keep import keep_lock


def end(client: ClientState, hold: Hold, ending: Ending) -> Steps[None]:
    """Ends a guard: releases its lock, or keeps it from everyone until `keep` seconds after its grant."""
    if hold.is_inherited:  # The child of a fork must not repeat an ending that was interrupted there.
        return
    keep, result = ending
    request = _release_of(hold, ending)
    if result == "done":
        if (yield from record_success(hold, request, client.timeout)):
            return
        end_lost(client, hold)
        raise hold.error()
    left = hold.left_to_keep(ending)
    release = None
    if hold.terms.owner is not None:
        kept_until = hold.granted + keep if left else -math.inf
        send_late = functools.partial(_release_for_all, client)
        release = registry.leave(DeferredRelease(hold, _release_max(client), send_late, kept_until))
    if release:
        yield from _release_for_all(client, release)
    elif left:
        yield from keep_lock(hold, keep, left)
    elif hold.terms.owner is None:
        try:
            body_of((yield from _release(client, request, blocks=hold.caller.blocks, may_have_owner=False)))
        except Unavailable:
            _release_later(client, request)
            raise


def end_lost(client: ClientState, hold: Hold) -> None:
    """Ends a guard that was lost. No lock expires during an outage, so the cluster may still count it afterwards."""
    # Another program may have the token of an owner by then, and a release would skip the delay.
    if hold.lost_reason == "expired" and hold.terms.owner is None and not hold.terms.delay_ms:
        _release_later(client, _release_of(hold, hold.after_failure))


def release_token(client: ClientState, name: str, token: str, *, blocks: bool) -> Steps[None]:
    """Releases a lock without a guard. The guards of this process that have the token are lost."""
    request, release = proof(name, token), Release(client.cluster, _release_max(client))
    try:
        registry.free(name, token, release)
        body_of((yield from _release(client, request, blocks=blocks)))
    finally:
        registry.finish_freeing(name, release)


def remove(
    cluster: Cluster, path: str, body: Json, budget: Budget, entry: AdmissionEntry | None = None
) -> Steps[Answer]:
    """A release or a break. If the holder is gone, another copy of the request may be the reason.

    A release is repeated with the number that `other_use` names, but only within its budget. After that, the
    number may be that of an acquire which has not waited for this release.
    """
    on_trouble = entry.note_trouble if entry else None
    yield from learn_cluster(cluster, budget, on_trouble)
    is_unsure = False
    while True:
        retry = RetryLoop(cluster, path, body, budget, on_trouble=on_trouble)
        _, answer = yield from retry.run()
        is_unsure = is_unsure or retry.is_unsure
        if (use_number := use_number_of(answer)) is None:
            break
        if now() >= budget.end:
            raise Unavailable(f"the release of {body['name']!r} has timed out, because its owner acquired it again")
        body = {**body, "use_number": use_number}
    if entry:
        entry.note_answer(answer)
    if answer.code == "not_held" or (answer.code == "not_holder" and is_unsure):
        return Answer(200, "", {})
    return answer


def _release(client: ClientState, request: Json, *, blocks: bool, may_have_owner: bool = True) -> Steps[Answer]:
    """The time in the queue is part of the timeout, so that `_release_max` holds for an owner."""
    budget, releases = Budget.of(client.timeout), client.admissions(blocks=blocks).releases
    send = functools.partial(remove, client.cluster, RELEASE, request, budget)
    return (yield from releases.run(budget.end, send, is_strict=may_have_owner))


def _release_for_all(client: ClientState, release: Release) -> Steps[None]:
    """Releases a token that all its guards have left. If this is interrupted, acquires wait for the repeat."""
    hold = release.hold
    assert hold
    release.until, release.send_late = now() + _release_max(client), None
    registry.announce_release(hold)
    try:
        answer = yield from _release(client, proof(hold.name, hold.token), blocks=hold.caller.blocks)
    except Error:
        registry.finish(release)
        raise
    registry.finish(release)
    body_of(answer)


def _release_later(client: ClientState, request: Json) -> None:
    client.background.cleanup.repeat(lambda budget: RetryLoop(client.cluster, RELEASE, request, budget).run())


def _release_max(client: ClientState) -> float:
    """The longest that a release can be in flight."""
    return client.timeout + ANSWER_MAX


def _release_of(hold: Hold, ending: Ending) -> Json:
    return {**proof(hold.name, hold.token), **({"result": ending.result} if ending.result else {})}
