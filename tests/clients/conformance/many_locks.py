"""Cases about the cost of a lock: it needs no connection and no thread of its own."""

import threading

from tests.clients.conformance.registry import case, needs_a_lasting_client, needs_background_renewals
from tests.support.expect import FENCE, between, expect

GUARDS, TTL = 60, 24
# The renewals of all clients at once would be more than the nodes can serve on a busy machine.
RENEWING = threading.Semaphore(4)


@case
@needs_a_lasting_client
def connections_are_kept_open(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url)
    for _ in range(10):
        expect(client("lock", name=lock), fence=FENCE)
        expect(client("acquire", name=lock), error="held")
        expect(client("unlock", name=lock))
    # On a busy machine a call may get a second try, which costs a connection.
    second_tries = sum(request.method == "POST" for request in link.requests) - 30
    expect({"connections": len(link.clients)}, connections=between(1, 5 + 2 * second_tries))


@case
@needs_a_lasting_client
def a_kept_connection_that_was_closed_is_no_error(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url)
    token = client("acquire", name=lock)["token"]
    for op in "renew", "release":
        link.drop_connections()
        expect(client(op, name=lock, token=token))
    expect(t.cluster.get(lock), fences=[])


@case
@needs_a_lasting_client
@needs_background_renewals
def many_guards_are_renewed_by_few_threads(t):
    client, prefix = t.client(), f"{t.lock()}/"
    expect(client("get", name=prefix), fences=[])
    before = client.threads()
    with RENEWING:
        expect(client("lock_many", prefix=prefix, count=GUARDS, ttl=TTL))
        expect(client("acquire", name=f"{prefix}{GUARDS - 1}", wait=TTL), error="held")
        # 16 for renewals, and some that a runtime starts when it likes.
        expect({"new_threads": client.threads() - before}, new_threads=between(-before, 24))
        expect(client("held_many", prefix=prefix), held=GUARDS)
        expect(client("unlock_many", prefix=prefix))
    expect(client("list", prefix=prefix), names=[])


@case
@needs_a_lasting_client
@needs_background_renewals
def a_renewal_that_is_stuck_does_not_hold_up_the_others(t):
    link, stuck, prefix = t.link(), t.lock(), f"{t.lock()}/"

    def swallow_renewals_of_one_lock(request):
        return request.never_answer() if stuck in request.renewed else link.forward(request)

    link.rule = swallow_renewals_of_one_lock
    client = t.client(link.url)
    expect(client("lock_many", prefix=prefix, count=5, ttl=12))
    expect(client("lock", name=stuck, ttl=12), fence=FENCE)
    expect(client("lost", name=stuck, within=30), lost=True, reason="expired")
    expect(client("held_many", prefix=prefix), held=5)
