"""Cases about the program around a client: it forks, it is blocked, or it has more waiters than file descriptors."""

import os
import signal
import time

import pytest

from tests.clients.conformance.answers import ACQUIRE
from tests.clients.conformance.deadlines import client_of_a_leader
from tests.clients.conformance.names import Disguise
from tests.clients.conformance.overload import BURSTING, asked_for, needs_many_callers, paused_link
from tests.clients.conformance.registry import case, not_for
from tests.support.expect import FENCE, above, between, eventually, expect
from tests.support.messages import Request

# So many callers of one client may wait for one lock at the nodes.
WAITERS_MAX = 128
CROWD = WAITERS_MAX + 12

# Hundreds of connections through this process's proxies would make the cases beside them late.
with_a_crowd = pytest.mark.full


def queue_length(t, name):
    """A `get` shows only the first hundred."""
    return t.cluster.ask(ACQUIRE, {"name": name})["error"]["queue_len"]


@case
@not_for("cli", "go", "java", "node", "rust", because="its programs don't fork")
def a_call_that_is_under_way_at_a_fork_goes_on_in_the_parent_only(t):
    client = t.client()
    held = t.cluster.hold(t.lock())
    client.begin("lock", name=t.lock(), wait=100)
    t.cluster.until_waiting(t.lock(), 1)
    client.process.send_signal(signal.SIGUSR1)
    try:
        expect(client.answer(within=30), error="unavailable")
    finally:
        t.cluster.release(held)
    expect(client.answer(), fence=above(held["fence"]))
    expect(client("unlock", name=t.lock()))


@case
@needs_many_callers
@not_for("go", "java", "python", "ruby", because="its callers share no event loop")
def callers_that_block_their_event_loop_are_not_turned_away(t):
    expect(t.client()("burst", prefix=f"{t.lock()}/", count=100, block=0.2, ttl=300), done=100)


@case
@needs_many_callers
def the_time_in_which_a_program_is_stopped_does_not_count_against_its_queued_callers(t):
    link, resumed = paused_link(t)
    client = t.client(link.url, timeout=15)
    expect(client("get", name=t.lock()), fences=[])
    with BURSTING:
        client.begin("burst", prefix=f"{t.lock()}/", count=80, ttl=300)
        eventually("an acquire is repeated", lambda: len(asked := asked_for(link)) > len(set(asked)))
        client.stop()
    resumed.set()
    time.sleep(15)
    client.go_on()
    expect(client.answer(), unsent=0)


@case
@needs_many_callers
@with_a_crowd
def further_waiters_for_one_lock_queue_in_the_client_and_hold_up_no_nested_acquire(t):
    link = t.link()
    client = t.client(link.url, timeout=60)
    lock = f"{t.lock()}/0"
    outer = client("lock", name=lock, owner="me", ttl=120)

    def first_requests():
        return {each["request_id"]: each for request in link.requests[::-1] for each in request.acquires}

    with BURSTING:
        link.requests.clear()
        client("burst", prefix=f"{t.lock()}/", count=CROWD, locks=1, wait=300, background=True)
        eventually("the crowd waits", lambda: queue_length(t, lock) >= WAITERS_MAX, within=60)
        eventually("some time has passed", lambda: t.cluster.get(lock)["queue"][-1]["waiting_ms"] > 2_000)
        early = first_requests()
        # Tasks inherit the outer lock, and one caller that may hold a lock skips the client's queue.
        skipping = 1 if t.language == "asyncio" else 0
        expect({"at_the_node": len(early)}, at_the_node=WAITERS_MAX + skipping)
        expect(client("lock", name=lock, owner="me", guard="inner", wait=300), fence=outer["fence"])
        expect(client("unlock", name=lock, guard="inner"))
        link.requests.clear()
        expect(client("unlock", name=lock))
        client.begin("join")
        expect(client.answer(within=200), done=CROWD)
    for request_id, late in first_requests().items():
        if request_id not in early:
            expect(late, queued_ms=above(1_000))


@case
@needs_many_callers
@with_a_crowd
def a_waiter_that_never_had_its_turn_is_refused_only_by_a_node(t):
    link = t.link()
    client = t.client(link.url, timeout=60)
    held = t.cluster.hold(f"{t.lock()}/0")
    terms = {"shared": True}
    with BURSTING:
        client("burst", prefix=f"{t.lock()}/", count=WAITERS_MAX, locks=1, wait=300, background=True, **terms)
        eventually("the crowd waits", lambda: queue_length(t, held["name"]) == WAITERS_MAX, within=60)
        expect(client("cancel", name=held["name"], wait=100, after=0.2, **terms), cancelled=True)
        expect(client("lock", name=held["name"], wait=0.5, ttl=77, **terms), error="held", fences=[held["fence"]])
        for request in link.requests:
            for late in filter(lambda each: each.get("ttl_ms") == 77_000, request.acquires):
                expect(late, wait_ms=between(0, 2), queued_ms=above(490))
        t.cluster.release(held)
        expect(client("join"), done=WAITERS_MAX)


@case
@needs_many_callers
@with_a_crowd
def waiters_leave_file_descriptors_to_renewals_and_to_their_program(t):
    limit = 160
    t.command = ["prlimit", f"--nofile={limit}", *t.command]
    tunnel = t.open(Disguise, t.cluster.nodes[0])
    client = t.client(tunnel.url, timeout=60)
    held = [t.cluster.hold(f"{t.lock()}/{number}") for number in range(2)]
    with BURSTING:
        expect(client("lock", name=t.lock(), ttl=12), fence=FENCE)
        client("burst", prefix=f"{t.lock()}/", count=limit + 10, locks=2, shared=True, wait=300, background=True)
        expect(client("lost", name=t.lock(), within=5), lost=False)
    # Renewals now need a new connection, as after a failover.
    tunnel.drop_connections()
    # A further waiter gets no connection of its own, but it gets its lock.
    last = t.cluster.hold(f"{t.lock()}/last", ttl_ms=12_000)
    expect(client("lost", name=t.lock(), within=3), lost=False)
    expect(client("lock", name=last["name"], wait=300), fence=above(last["fence"]))
    expect(client("held", name=t.lock()), held=True)
    eventually("files can be opened", lambda: len(os.listdir(f"/proc/{client.process.pid}/fd")) < limit - 10)
    for lock in held:
        t.cluster.release(lock)
    expect(client("join"), done=limit + 10)


@case
@needs_many_callers
def acquires_at_a_node_that_hangs_leave_file_descriptors_for_a_failover(t):
    limit = 48
    t.command = ["prlimit", f"--nofile={limit}", *t.command]
    client, leader, _ = client_of_a_leader(t, timeout=120)
    with BURSTING:
        expect(client("lock", name=t.lock(), ttl=16), fence=FENCE)
        leader.rule = Request.never_answer
        client("burst", prefix=f"{t.lock()}/", count=limit + 10, background=True)
    expect(client("lost", name=t.lock(), within=16), lost=False)
    leader.close()
    expect(client("join"), done=limit + 10)
