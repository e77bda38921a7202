"""Cases about waits that outlast one request: they are short polls, which keep their place."""

import json
import threading
import time
from collections.abc import Callable

from tests.clients.conformance.answers import ACQUIRE, CANCEL
from tests.clients.conformance.registry import case, needs_a_lasting_client
from tests.clients.conformance.setting import Setting
from tests.support.cluster import Waiter
from tests.support.expect import FENCE, above, between, eventually, expect
from tests.support.link import Link, SlowLink
from tests.support.messages import Request

POLL_MS = 5_000
# A poll costs these clients a new connection, so their first request only reserves a place in the queue.
TRY_BEFORE_THEY_WAIT = ("php",)


def hold_until_the_first_poll(t: Setting, link: Link, lock: str, rule: Callable[[Request], object]) -> None:
    """Makes every client send a request that waits. The lock is free by the time that `rule` gets that request."""
    held, first = t.cluster.hold(lock), threading.Lock()

    def free_the_lock(request: Request) -> object:
        if not request.fields.get("wait_ms") or not first.acquire(blocking=False):
            return link.forward(request)
        t.cluster.release(held)
        return rule(request)

    link.rule = free_the_lock


@case
def a_wait_is_a_row_of_polls_and_only_the_last_one_gives_up_its_place(t):
    link, lock = t.link(), t.lock()
    held = [t.cluster.hold(lock, mode="shared")["fence"] for _ in range(2)]
    expect(t.client(link.url)("acquire", name=lock, wait=8), error="held", fences=held)
    polls = [request.fields for request in link.asked(ACQUIRE)]
    request_id = polls[0]["request_id"]
    if t.language in TRY_BEFORE_THEY_WAIT:
        expect(polls[0], wait_ms=0, continued=True)
        polls = [poll for poll in polls if poll["wait_ms"] or not poll.get("continued")]
    expect(polls[0], wait_ms=POLL_MS, request_id=request_id, continued=True)
    expect(polls[-1], queued_ms=above(POLL_MS - 1), request_id=request_id, continued=None)
    # A new client may ask which cluster it is.
    expect({"probes": len(link.asked("/livez"))}, probes=between(0, 3))


@case
@needs_a_lasting_client
def a_wait_for_a_free_lock_needs_no_new_connection(t: Setting) -> None:
    link = t.link()
    client = t.client(link.url)

    def takes_a_lock_without_connecting() -> bool:
        before = len(link.clients)
        expect(client("with", name=t.lock(), wait=60, work=0), fence=FENCE)
        return len(link.clients) == before

    # On a busy machine, any slow answer may cost a connection.
    eventually("a lock costs no connection", takes_a_lock_without_connecting, within=60)


@case
def a_wait_goes_on_soon_if_its_connection_dies_and_its_node_lives(t):
    link, lock = t.link(), t.lock()
    hold_until_the_first_poll(t, link, lock, Request.never_answer)
    client = t.client(link.url)
    client.begin("lock", name=lock, wait=600)
    expect(client.answer(within=30), fence=FENCE)


@case
def a_poll_whose_grant_is_lost_gets_the_same_lock_again(t: Setting) -> None:
    link, lock, lost = t.link(), t.lock(), {}
    hold_until_the_first_poll(t, link, lock, lambda request: lost.update(json.loads(link.forward(request).body)))
    taken = t.client(link.url)("lock", name=lock, wait=60)
    expect(t.cluster.get(lock), fences=[taken["fence"]], waiters=0)
    if not t.kills:  # Else the lost answer may have been no grant.
        expect(lost, fence=taken["fence"])


@case
def an_acquire_that_is_answered_is_not_cancelled(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url)
    for outcome in {"fence": FENCE}, {"error": "held"}:
        link.requests.clear()
        expect(client("lock", name=lock, guard=str(outcome), wait=0.1), **outcome)
        expect(client("get", name=lock), waiters=0)
        continued = [request.fields.get("continued") for request in link.asked(ACQUIRE)]
        is_try_and_poll = t.language in TRY_BEFORE_THEY_WAIT and continued == [True, None]
        if len(continued) == 1 or is_try_and_poll:  # On a busy machine there may be a second copy.
            expect({"cancels": len(link.asked(CANCEL))}, cancels=0)


def keeps_its_place(t, held, later_name, later_terms, **terms):
    """The client waits for `held`, far from the nodes. A later request could be granted at once if it were alone."""
    link = t.open(SlowLink, t.cluster.leader())
    link.round_trip = 0.2
    client = t.client(link.url)
    client.begin("lock", name=held["name"], wait=200, **terms)
    t.cluster.until_place_is_safe(later_name, 1)
    later = Waiter(t.cluster, later_name, **later_terms)
    later.join(2 * POLL_MS / 1_000)
    expect({"was_passed": bool(later.granted)}, was_passed=False)
    t.cluster.release(held)
    taken = client.answer()
    expect(taken, fence=above(held["fence"]))
    expect(client("unlock", name=held["name"]))
    expect(later.grant(), fence=above(taken["fence"]))


@case
def between_its_polls_a_writer_keeps_its_place(t):
    reader = {"mode": "shared"}
    keeps_its_place(t, t.cluster.hold(t.lock(), **reader), t.lock(), reader)


@case
def between_its_polls_a_wait_for_many_permits_keeps_its_place(t):
    keeps_its_place(t, t.cluster.hold(t.lock(), limit=2), t.lock(), {"limit": 2}, limit=2, permits=2)


@case
def between_its_polls_a_wait_for_several_locks_keeps_its_place(t):
    other = f"{t.lock()}/2"
    keeps_its_place(t, t.cluster.hold(t.lock()), other, {}, also=[other])


@case
def between_its_polls_a_wait_for_a_pool_keeps_its_place(t):
    reader, other = {"mode": "shared"}, f"{t.lock()}/2"
    t.cluster.hold(other)
    keeps_its_place(t, t.cluster.hold(t.lock(), **reader), t.lock(), reader, any_of=[other, t.lock()])


@case
def a_lock_that_is_freed_between_two_polls_goes_to_the_waiter_whose_turn_it_is_and_so_keeps_its_place(t):
    link, lock = t.link(), t.lock()
    held, is_freed, stranger = t.cluster.hold(lock), threading.Event(), {}

    def free_the_lock(_, response):
        t.cluster.release(held)
        begun = time.monotonic()
        stranger.update(t.cluster.ask(ACQUIRE, {"name": lock, "ttl_ms": 1_000}), seconds=time.monotonic() - begun)
        is_freed.set()
        return response

    link.spoil_answer_to(ACQUIRE, free_the_lock)
    expect(t.client(link.url)("lock", name=lock, wait=200), fence=above(held["fence"]))
    eventually("the stranger is answered", is_freed.is_set)
    if stranger["seconds"] < 1:  # A place is kept for a few seconds only.
        expect({"was_passed": "token" in stranger}, was_passed=False)
