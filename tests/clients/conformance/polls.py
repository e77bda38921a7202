"""Cases about waits that outlast one request: they are short polls, which keep their place."""

import threading
import time

from tests.clients.conformance.answers import ACQUIRE, CANCEL
from tests.clients.conformance.registry import case
from tests.support.cluster import Waiter
from tests.support.expect import FENCE, above, between, eventually, expect
from tests.support.link import SlowLink

POLL_MS = 5_000


@case
def a_wait_is_a_row_of_polls_and_only_the_last_one_gives_up_its_place(t):
    link, lock = t.link(), t.lock()
    held = [t.cluster.hold(lock, mode="shared")["fence"] for _ in range(2)]
    expect(t.client(link.url)("acquire", name=lock, wait=8), error="held", fences=held)
    polls = [request.fields for request in link.asked(ACQUIRE)]
    expect(polls[0], wait_ms=POLL_MS, continued=True)
    expect(polls[-1], queued_ms=above(POLL_MS - 1), request_id=polls[0]["request_id"], continued=None)
    # A new client may ask which cluster it is.
    expect({"probes": len(link.asked("/livez"))}, probes=between(0, 3))


@case
def a_wait_goes_on_soon_if_its_connection_dies_and_its_node_lives(t):
    link, lock, first = t.link(), t.lock(), threading.Lock()

    def swallow_the_first_poll(request):
        if request.path == ACQUIRE and first.acquire(blocking=False):
            return request.never_answer()
        return link.forward(request)

    link.rule = swallow_the_first_poll
    client = t.client(link.url)
    client.begin("lock", name=lock, wait=600)
    expect(client.answer(within=30), fence=FENCE)


@case
def an_acquire_that_is_answered_is_not_cancelled(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url)
    for outcome in {"fence": FENCE}, {"error": "held"}:
        link.requests.clear()
        expect(client("lock", name=lock, guard=str(outcome), wait=0.1), **outcome)
        expect(client("get", name=lock), waiters=0)
        if len(link.asked(ACQUIRE)) == 1:  # On a busy machine there may be a second copy.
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
