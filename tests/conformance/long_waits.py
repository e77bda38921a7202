"""Cases about waits that outlast one request, which waits for 50 s at most."""

import time

from cluster import Waiter
from expect import above, eventually, expect
from registry import case


def keeps_its_place(t, held, later_terms, **terms):
    """The client waits for the lock `held`. A later request waits behind it until the client has asked again."""
    client, lock = t.client(), held["name"]
    client.begin("lock", name=lock, wait=200, **terms)
    t.cluster.until_place_is_safe(lock, 1)
    Waiter(t.cluster, lock, **later_terms)
    has_asked_again_at = time.monotonic() + 52

    def leads_after_50_s():
        queue = t.cluster.get(lock)["queue"] if time.monotonic() > has_asked_again_at else []
        return len(queue) == 2 and queue[0]["waiting_ms"] > 51_000

    eventually("the client is the first in the queue after 51 s", leads_after_50_s, within=90)
    t.cluster.release(held)
    taken = client.answer()
    expect(taken, fence=above(held["fence"]))
    expect(t.cluster.get(lock), fences=[taken["fence"]])
    t.cluster.until_waiting(lock, 1)


@case
def a_wait_for_several_locks_lets_the_holder_of_one_pass_it_on_another_after_a_minute(t):
    one, other = f"{t.lock()}/1", f"{t.lock()}/2"
    held, clients = t.cluster.hold(one), [t.client(), t.client()]
    # Two waiters, which don't ask again at the same moment.
    for number, client in enumerate(clients, 1):
        client.begin("with", name=one, also=[other], wait=300, work=0)
        t.cluster.until_place_is_safe(other, number)
    passed = Waiter(t.cluster, other)
    passed.join(120)
    expect(passed.grant(), fence=above(held["fence"]))
    t.cluster.release(passed.grant())
    t.cluster.release(held)
    for client in clients:
        expect(client.answer(), fence=above(passed.grant()["fence"]))


@case
def a_wait_longer_than_a_proxy_lets_a_request_be_silent_keeps_its_place(t):
    keeps_its_place(t, t.cluster.hold(t.lock()), {})


@case
def a_long_wait_of_a_writer_for_several_locks_keeps_its_place(t):
    """A later reader fits beside the holder, so it would pass in the moment between two requests."""
    reader = {"mode": "shared"}
    keeps_its_place(t, t.cluster.hold(t.lock(), **reader), reader, also=[f"{t.lock()}/2"])
