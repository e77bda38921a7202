"""Cases about load: a slow cluster gets no more work from a client than a quick one."""

import threading

from tests.clients.conformance.registry import case, not_for
from tests.support.expect import FENCE, between, eventually, expect

# A new client has this many acquires under way at most.
FIRST_LIMIT = 64
CALLERS = 150
# The bursts of all clients at once would be more than the nodes can serve on a busy machine.
BURSTING = threading.Semaphore(2)

needs_many_callers = not_for("cli", "php", because="it has one caller at a time")


def paused_link(t):
    """A link that passes on no change until its event is set."""
    link, resumed = t.link(), threading.Event()

    def rule(request):
        while request.method == "POST" and not resumed.wait(0.1):
            if request.is_given_up(within=0):
                return None
        return link.forward(request)

    link.rule = rule
    return link, resumed


def asked_for(link):
    return [acquire["name"] for request in link.requests for acquire in request.acquires]


@case
@needs_many_callers
def a_burst_of_callers_on_a_new_client_all_succeed(t):
    for wait in 0, 30:
        with BURSTING:
            client, prefix = t.client(timeout=60), f"{t.lock()}/{wait}/"
            expect(client("burst", prefix=prefix, count=500, wait=wait), done=500)


@case
@needs_many_callers
def a_pause_keeps_callers_in_the_client_and_they_all_succeed_after_it(t):
    link, resumed = paused_link(t)
    with BURSTING:
        client = t.client(link.url, timeout=60)
        expect(client("get", name=t.lock()), fences=[])
        client.begin("burst", prefix=f"{t.lock()}/", count=CALLERS, wait=30)
        eventually("an acquire is repeated", lambda: len(asked := asked_for(link)) > len(set(asked)))
        # The first few callers of a quiet client wait at the node, where they need no place.
        expect({"callers": len(set(asked_for(link)))}, callers=between(1, FIRST_LIMIT + 8))
        # The others first try without a wait. That keeps a place in the queue too.
        first_tries = [each for request in link.requests for each in request.acquires if not each.get("wait_ms")]
        expect({"continued": {each.get("continued") for each in first_tries} - {True}}, continued=set())
        resumed.set()
        expect(client.answer(), done=CALLERS)


@case
@needs_many_callers
def a_caller_that_is_turned_away_is_told_that_nothing_was_sent(t):
    link, _ = paused_link(t)
    with BURSTING:
        client = t.client(link.url, timeout=4)
        expect(client("get", name=t.lock()), fences=[])
        answer = client("burst", prefix=f"{t.lock()}/", count=CALLERS)
    # On a busy machine the first callers may have left before the last ones come.
    expect(answer, done=0, unsent=between(1, CALLERS - len(set(asked_for(link)))))


@case
@needs_many_callers
def waiters_leave_their_places_to_the_callers_of_free_locks(t):
    prefix, count = f"{t.lock()}/", FIRST_LIMIT + 6
    with BURSTING:
        client = t.client(timeout=60)
        held = [t.cluster.hold(f"{prefix}{number}") for number in range(count)]
        client("burst", prefix=prefix, count=count, wait=120, background=True)
        for lock in held:
            t.cluster.until_waiting(lock["name"], 1)
        expect(client("lock", name=t.lock()), fence=FENCE)
        for lock in held:
            t.cluster.release(lock)
        expect(client("join"), done=count)


@case
def an_overloaded_node_is_left_alone_for_as_long_as_it_asks(t):
    link = t.link()
    link.refuse(503, code="overloaded", message="too many", retry_after_ms=2_000)
    expect(t.client(link.url, timeout=3)("acquire", name=t.lock()), error="unavailable")
    expect({"requests": link.refused}, requests=between(1, 2))
