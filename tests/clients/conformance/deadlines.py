"""Cases about callers that leave at a deadline of their own, before the client would have given up on a node."""

import time
from urllib.parse import urlsplit

from tests.clients.conformance.overload import BURSTING, asked_for, needs_many_callers, paused_link
from tests.clients.conformance.registry import case, needs_a_lasting_client
from tests.support.expect import FENCE, between, eventually, expect
from tests.support.link import Hole
from tests.support.messages import Request
from tests.support.ports import free_port

# Below the second after which a client asks another node too.
DEADLINE = 0.8
# Longer than a client avoids a node that has failed.
LONG_PAUSE = 5.5


def client_of_a_leader(t, **settings):
    """The client prefers the first link. The other one names no leader."""
    leader = t.link(port=free_port())
    leader.leader = leader.url
    other = t.link()
    client = t.client(f"{leader.url},{other.url}", **settings)
    eventually("the client knows the leader", lambda: client("get", name=t.lock()) and len(leader.requests) > 2)
    return client, leader, other


def switch_off(t, link):
    """As a host that was shut down: its connections are closed, and new ones get no reply."""
    link.close()
    address = urlsplit(link.url)
    t.open(Hole, connects=False, listens_at=(address.hostname, address.port))


def expect_a_call_at(link, client, name, wait, pause=0):
    """On a busy machine a call may miss its deadline at a healthy node too, so only its arrival counts."""
    for number in range(4):
        client("cancel", name=f"{name}/{number}", wait=wait, after=DEADLINE)
        if asked_for(link):
            break
        time.sleep(pause)
    expect({"acquires_at_the_healthy_node": len(asked_for(link))}, acquires_at_the_healthy_node=between(1, 9))


@case
@needs_a_lasting_client
def callers_with_a_deadline_leave_a_dead_host_however_rarely_they_come(t):
    for wait in 0, 60:
        client, leader, other = client_of_a_leader(t)
        switch_off(t, leader)
        expect_a_call_at(other, client, f"{t.lock()}/{wait}", wait, LONG_PAUSE)


@case
@needs_a_lasting_client
def callers_with_a_deadline_leave_a_node_that_hangs(t):
    for wait in 0, 60:
        client, leader, other = client_of_a_leader(t)
        leader.rule = Request.never_answer
        expect_a_call_at(other, client, f"{t.lock()}/{wait}", wait)


@case
@needs_a_lasting_client
def a_node_that_a_caller_has_left_is_not_banned(t):
    link, resumed = paused_link(t)
    client = t.client(link.url)
    expect(client("cancel", name=f"{t.lock()}/left", wait=0, after=DEADLINE), cancelled=True)
    resumed.set()
    expect(client("lock", name=t.lock()), fence=FENCE)


@case
@needs_many_callers
def a_pool_of_dead_connections_costs_no_lock_and_few_calls(t):
    link = t.link()
    client = t.client(link.url, timeout=60)
    with BURSTING:
        # Each waiter needs a connection, which stays open afterwards.
        held = t.cluster.hold(f"{t.lock()}/crowd/0")
        client("burst", prefix=f"{t.lock()}/crowd/", count=20, locks=1, wait=120, background=True)
        t.cluster.until_waiting(held["name"], 20)
        t.cluster.release(held)
        expect(client("join"), done=20)
    expect(client("lock", name=t.lock(), ttl=12), fence=FENCE)

    # A firewall forgets all connections.
    forgotten = list(link.clients)
    link.rule = lambda request: request.never_answer() if request.client in forgotten else link.forward(request)
    for number in range(4):
        client("cancel", name=f"{t.lock()}/{number}", wait=0, after=DEADLINE)
    arrived = any(request.acquires and request.client not in forgotten for request in link.requests)
    expect({"an_acquire_has_arrived": arrived}, an_acquire_has_arrived=True)
    expect(client("lost", name=t.lock(), within=12), lost=False)
