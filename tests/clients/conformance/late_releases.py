"""Cases about an owner that acquires a lock again while its earlier release may still arrive.

Rust's driver makes a request ID of a guard's owner, as in `owners.py`.
"""

import threading

from tests.clients.conformance.answers import ACQUIRE, RELEASE
from tests.clients.conformance.jobs import YEARLY
from tests.clients.conformance.owners import MINE, hold_back_grants, needs_two_calls_at_once, note_the_next_grant
from tests.clients.conformance.registry import LeftOut, case, needs_a_lasting_client
from tests.clients.conformance.setting import Setting
from tests.support.cluster import Waiter
from tests.support.expect import FENCE, above, eventually, expect, other_than
from tests.support.messages import Request, Response

# A link can't wait for the other call without a limit, because the client may hold that call back.
HELD_BACK_SECONDS = 0.8


def delay_a_release(link, client, op, **request):
    """Makes a release that stays in the link. Returns a function that lets it arrive.

    The link cuts that copy off and refuses the next ones, so the call ends without waiting for its timeout.
    """
    kept = []
    others = link.rule

    def rule(sent):
        if sent.path != RELEASE:
            return others(sent)
        kept.append(sent)
        return None if sent is kept[0] else link.error(400, code="invalid_token", message="not now")

    link.rule = rule
    expect(client(op, **request), error="refused")
    link.rule = others
    return lambda: link.forward(kept[0], is_deaf=True)


def expect_to_outlast(t, lock, arrive):
    """The lock has a holder, and the late release doesn't end its hold."""
    held = t.cluster.get(lock)
    expect(held, fences=[FENCE])
    arrive()
    expect(t.cluster.get(lock), fences=held["fences"])


@case
@needs_a_lasting_client
def a_late_release_of_a_guard_does_not_end_the_next_guard_of_its_owner(t):
    link = t.link()
    lock = t.lock()
    client = t.client(link.url)
    fence = client("lock", name=lock, **MINE)["fence"]
    arrive = delay_a_release(link, client, "unlock", name=lock)
    expect(client("lock", name=lock, second=True, **MINE), fence=above(fence))
    expect_to_outlast(t, lock, arrive)
    expect(client("unlock", name=lock))
    expect(t.cluster.get(lock), fences=[])


@case
@needs_a_lasting_client
def a_late_release_of_a_bare_token_does_not_end_the_next_hold_of_its_owner(t):
    link = t.link()
    lock = t.lock()
    client = t.client(link.url)
    token = client("acquire_as", name=lock, **MINE)["token"]
    arrive = delay_a_release(link, client, "release", name=lock, token=token)
    expect(client("acquire_as", name=lock, second=True, **MINE), token=other_than(token))
    expect_to_outlast(t, lock, arrive)


@case
@needs_a_lasting_client
def a_late_release_by_another_name_does_not_end_the_next_hold_of_several_locks(t):
    link = t.link()
    one = f"{t.lock()}/1"
    other = f"{t.lock()}/2"
    client = t.client(link.url)
    grants = note_the_next_grant(link)
    fence = client("lock", name=one, also=[other], guard="first", **MINE)["fence"]
    token = grants[0]["token"]
    arrive = delay_a_release(link, client, "release", name=other, token=token)
    # This answer says nothing about the hold, because the name is not one of its locks.
    expect(client("release", name=f"{t.lock()}/3", token=token), error=t.gone)
    expect(client("lock", name=one, also=[other], **MINE), fence=above(fence))
    expect_to_outlast(t, one, arrive)


@case
@needs_a_lasting_client
def an_acquire_fails_while_the_late_release_of_its_token_gets_no_answer(t):
    link = t.link()
    lock = t.lock()
    client = t.client(link.url, timeout=2)
    # The calls that must succeed have a wait, because the timeout alone may be too short on a busy machine.
    fence = client("lock", name=lock, wait=30, **MINE)["fence"]
    link.rule = lambda request: request.never_answer() if request.path == RELEASE else link.forward(request)
    client("unlock", name=lock)  # Some clients only log that a guard's release has timed out.
    first = link.asked(RELEASE)[0]
    expect(client("lock", name=lock, **MINE), error="unavailable")

    # The repeat has ended with its acquire, because another program with that owner may have the token by now.
    link.serve()
    expect(client("with", name=f"{lock}/next", wait=30, work=1.5), fence=FENCE)
    expect(t.cluster.get(lock), fences=[fence])

    expect(client("lock", name=lock, wait=30, **MINE), fence=above(fence))
    expect_to_outlast(t, lock, lambda: link.forward(first, is_deaf=True))


@case
@needs_a_lasting_client
def the_repeat_of_a_late_release_passes_the_lock_on_in_turn(t):
    link = t.link()
    lock = t.lock()
    client = t.client(link.url)
    expect(client("lock", name=lock, **MINE), fence=FENCE)
    waiter = Waiter(t.cluster, lock)
    t.cluster.until_waiting(lock, 1)
    delay_a_release(link, client, "unlock", name=lock)
    refusal = client("lock", name=lock, **MINE)
    expect(refusal, error="held")
    expect(refusal, error="held", fences=[waiter.grant()["fence"]])


@case
@needs_a_lasting_client
def the_repeat_of_a_late_release_has_its_result(t):
    if t.language != "rust":
        raise LeftOut("a job has no owner, and only Rust lets its user choose a request ID")
    link = t.link()
    lock = t.lock()
    client = t.client(link.url)
    fence = client("lock", name=lock, **MINE, **YEARLY)["fence"]
    arrive = delay_a_release(link, client, "unlock", name=lock, result="failed")
    expect(client("lock", name=lock, **MINE, **YEARLY), fence=above(fence))
    expect(client("job", name=lock), failure_fence=fence)
    expect_to_outlast(t, lock, arrive)


@case
@needs_a_lasting_client
@needs_two_calls_at_once
def a_late_release_counts_for_an_acquire_that_was_in_flight_when_it_began(t):
    link = t.link()
    lock = t.lock()
    client = t.client(link.url, timeout=60)
    token = client("acquire_as", name=lock, **MINE)["token"]
    is_decided, may_answer = hold_back_grants(link)
    expect(client("acquire_as", name=lock, background=True, **MINE))
    eventually("the second acquire is decided", is_decided.is_set)
    arrive = delay_a_release(link, client, "release", name=lock, token=token)
    may_answer.set()
    expect(client("join"), token=other_than(token))
    expect_to_outlast(t, lock, arrive)


@case
@needs_a_lasting_client
@needs_two_calls_at_once
def a_late_release_counts_for_an_acquire_although_another_has_repeated_it(t):
    link = t.link()
    lock = t.lock()
    client = t.client(link.url, timeout=60)
    token = client("acquire_as", name=lock, **MINE)["token"]
    delay_a_release(link, client, "release", name=lock, token=token)
    slow_ids = []
    may_answer = threading.Event()

    def hold_back_the_first_grant(request):
        response = link.forward(request)
        if request.path == ACQUIRE and slow_ids in ([], [request.fields["request_id"]]):
            slow_ids[:] = [request.fields["request_id"]]
            may_answer.wait(60)
        return response

    link.rule = hold_back_the_first_grant
    expect(client("acquire_as", name=lock, background=True, **MINE))
    eventually("the slow acquire is decided", lambda: slow_ids)
    taken = client("acquire_as", name=lock, **MINE)
    expect(taken, token=other_than(token))
    may_answer.set()
    expect(client("join"), token=taken["token"])


def cross_a_grant(t: Setting, take: str, *, release_begins_first: bool) -> None:
    """The node decides an owner's acquire before a release, and the client gets the responses in the other order.

    A client may also prevent that, by holding one request back until the other is answered.
    """
    if take == "lock" and t.language == "rust":
        raise LeftOut("its guards have no owner, so they share no token with acquire_as")
    link = t.link()
    lock = t.lock()
    client = t.client(link.url, timeout=60)
    grants = note_the_next_grant(link)
    expect(client(take, name=lock, **MINE))
    release = {"op": "unlock"} if take == "lock" else {"op": "release", "token": grants[0]["token"]}
    is_decided = threading.Event()

    def rule(request: Request) -> Response:
        if request.path == RELEASE:
            is_decided.wait(HELD_BACK_SECONDS)
        response = link.forward(request)
        if request.path == ACQUIRE:
            is_decided.set()
            request.is_given_up(within=HELD_BACK_SECONDS)
        return response

    link.rule = rule
    if release_begins_first:
        expect(client(**release, name=lock, background=True))
        eventually("the release is sent", lambda: link.asked(RELEASE))
        taken = client("acquire_as", name=lock, **MINE)
        expect(client("join"))
    else:
        expect(client("acquire_as", name=lock, background=True, **MINE))
        eventually("the acquire is decided", is_decided.is_set)
        expect(client(**release, name=lock))
        taken = client("join")
    expect(client("renew", name=lock, token=taken["token"]))


@case
@needs_a_lasting_client
@needs_two_calls_at_once
def a_grant_that_crosses_an_earlier_release_of_a_bare_token_gives_no_dead_token(t: Setting) -> None:
    cross_a_grant(t, "acquire_as", release_begins_first=True)


@case
@needs_a_lasting_client
@needs_two_calls_at_once
def a_grant_that_crosses_a_later_release_of_a_bare_token_gives_no_dead_token(t: Setting) -> None:
    cross_a_grant(t, "acquire_as", release_begins_first=False)


@case
@needs_a_lasting_client
@needs_two_calls_at_once
def a_grant_that_crosses_an_earlier_release_of_a_guard_gives_no_dead_token(t: Setting) -> None:
    cross_a_grant(t, "lock", release_begins_first=True)


@case
@needs_a_lasting_client
@needs_two_calls_at_once
def a_grant_that_crosses_a_later_release_of_a_guard_gives_no_dead_token(t: Setting) -> None:
    cross_a_grant(t, "lock", release_begins_first=False)
