"""Cases about the terms of a hold: shared locks, semaphores, and several locks at once.

The operations that take a lock accept the keys `shared`, `limit`, `permits` and `also`. The answers show the terms:

    lock, with     "names": all locks of the guard, in the order given
    error "held"   "name": the lock that is in the way
    get            "holder_count", "permits_taken", and "holders": [{"names", "permits", "limit"}], the oldest first
    list           "locks": [{"holder_count", "permits_taken", "holders"}], in the order of its "names"

A holder's `limit` is null if it has none. For a wrong argument, a driver answers "refused" or ends with the error.
"""

from tests.clients.conformance.answers import ACQUIRE
from tests.clients.conformance.registry import case
from tests.support.expect import FENCE, TOKEN, Like, Unexpected, above, containing, eventually, expect


def having(**fields):
    return Like(str(fields), lambda seen: all(key in seen and seen[key] == value for key, value in fields.items()))


@case
def terms_readers_share_a_lock_and_a_writer_and_a_later_reader_get_it_in_turn(t):
    reader, writer, lock = t.client(), t.client(), t.lock()
    first = reader("lock", name=lock, shared=True)
    expect(first, fence=FENCE, names=[lock])
    second = reader("acquire", name=lock, shared=True)
    expect(second, token=TOKEN)
    readers = t.cluster.get(lock)["fences"]
    expect(writer("acquire", name=lock), error="held", name=lock, fences=[first["fence"], above(first["fence"])])
    writer.begin("lock", name=lock, wait=100)
    t.cluster.until_waiting(lock, 1)
    expect(reader("acquire", name=lock, shared=True), error="held")
    expect(reader("unlock", name=lock))
    expect(t.cluster.get(lock), fences=readers[1:], waiters=1)
    reader.begin("lock", name=lock, shared=True, wait=100)
    t.cluster.until_waiting(lock, 2)
    t.cluster.release({"name": lock, "token": second["token"]})
    written = writer.answer()
    expect(written, fence=above(readers[1]))
    expect(t.cluster.get(lock), fences=[written["fence"]], waiters=1)
    expect(writer("unlock", name=lock))
    expect(reader.answer(), fence=above(written["fence"]))


@case
def terms_a_semaphore_gives_no_more_permits_than_its_limit(t):
    client, lock = t.client(), t.lock()
    large = client("acquire", name=lock, limit=4, permits=3)
    expect(large, token=TOKEN)
    expect(client("acquire", name=lock, limit=4, permits=2), error="held", name=lock)
    small = client("acquire_as", name=lock, owner="me", limit=4)
    expect(small, token=TOKEN)
    expect(client("acquire_as", name=lock, owner="me", limit=4), token=small["token"])
    expect(client("with", name=lock, work=0, limit=4), error="held")
    client.begin("lock", name=lock, limit=4, permits=2, wait=100)
    t.cluster.until_waiting(lock, 1)
    t.cluster.release({"name": lock, "token": large["token"]})
    taken = client.answer()
    expect(taken, fence=FENCE)
    expect(t.cluster.get(lock), holders=[having(owner="me", permits=1), having(fence=taken["fence"], permits=2)])


@case
def terms_several_locks_are_taken_renewed_and_released_together(t):
    client = t.client()
    first, free, busy = names = [f"{t.lock()}/{part}" for part in ("main", "free", "busy")]
    held = t.cluster.hold(busy)
    refused = client("acquire", name=first, also=[free, busy])
    expect(refused, error="held", name=busy, fences=[held["fence"]], message=containing("/busy"))
    for name in first, free:
        expect(t.cluster.get(name), fences=[])
    # A node refuses a request for several locks that would wait for more than 60 s.
    client.begin("lock", name=first, also=[free, busy], ttl=6, wait=400)
    t.cluster.until_waiting(busy, 1)
    t.cluster.release(held)
    taken = client.answer()
    expect(taken, fence=above(held["fence"]), names=names)
    until_renewed(t, busy)
    for name in names:
        expect(t.cluster.get(name), fences=[taken["fence"]])
    expect(client("unlock", name=first))
    for name in names:
        expect(t.cluster.get(name), fences=[])


def until_renewed(t, name):
    """Until the oldest holder has more time left than at the look before."""
    left = []

    def has_gained_time():
        left.extend(holder["expires_in_ms"] for holder in t.cluster.get(name)["holders"][:1])
        return len(left) > 1 and left[-1] > left[-2]

    eventually(f"{name} is renewed", has_gained_time)


@case
def terms_a_client_holds_a_shared_lock_twice_and_releases_each_hold_alone(t):
    client, lock = t.client(), t.lock()
    outer = client("lock", name=lock, shared=True, ttl=6)
    expect(client("with", name=lock, shared=True, work=0), fence=above(outer["fence"]))
    expect(t.cluster.get(lock), fences=[outer["fence"]])
    until_renewed(t, lock)
    expect(client("held", name=lock), held=True)
    inner = client("acquire", name=lock, shared=True)
    expect(client("unlock", name=lock))
    expect(t.cluster.get(lock), fences=[above(outer["fence"])])
    expect(client("release", name=lock, token=inner["token"]))
    expect(t.cluster.get(lock), fences=[])


@case
def terms_get_and_list_show_the_names_permits_and_limit_of_each_holder(t):
    client = t.client()
    alone, other, pool = names = [f"{t.lock()}/{part}" for part in ("alone", "other", "pool")]
    expect(client("acquire", name=alone, also=[]), token=TOKEN)
    expect(client("acquire", name=pool, also=[other], limit=8, permits=3), token=TOKEN)
    expect(client("acquire", name=pool, shared=True), token=TOKEN)
    of_both = having(names=[other, pool], permits=3, limit=8)
    shown = [
        {"holder_count": 1, "permits_taken": 1, "holders": [having(names=[alone], permits=1, limit=1)]},
        {"holder_count": 1, "permits_taken": 3, "holders": [of_both]},
        {"holder_count": 2, "permits_taken": 4, "holders": [of_both, having(names=[pool], permits=1, limit=None)]},
    ]
    expect(client("get", name=pool), **shown[2])
    expect(client("list", prefix=t.lock()), names=names, locks=[having(**lock) for lock in shown])


@case
def terms_that_do_not_go_together_are_refused_and_hold_nothing(t):
    wrong_terms = [
        ({"limit": 2, "permits": 3}, "permits"),
        ({"also": [t.lock()]}, "name"),
        ({"shared": True, "limit": 2}, "limit"),
        ({"permits": 2}, "limit"),
        ({"shared": True, "keep": 600}, "keep"),
    ]
    expect_refusals(t, wrong_terms)


def expect_refusals(t, wrong_terms, **environment):
    """Each of these terms is refused with its word in the message, and nothing is held."""
    client, lock = None, t.lock()
    for wrong, word in wrong_terms:
        client = client or t.client(**environment)
        try:
            seen = client("with", name=lock, work=0, **wrong)
        except Unexpected:
            if t.language == "cli" or client.process.poll() is None:
                raise
            seen = {"error": "refused", "message": client.last_words()}
            t.kill(client)
            client = None
        expect(seen | {"terms": wrong}, error="refused", message=containing(word))
        expect(t.cluster.get(lock), fences=[], waiters=0)


@case
def terms_that_a_cluster_refuses_are_never_replaced_by_others(t):
    link, lock = t.link(), t.lock()
    client, term_fields = t.client(link.url), {"mode", "limit", "permits", "names"}

    def fields_sent():
        sent = {tuple(sorted(term_fields & request.fields.keys())) for request in link.asked(ACQUIRE)}
        link.requests.clear()
        return {"sent": sent}

    link.refuse(409, code="needs_upgrade", message="upgrade all nodes, then run `lockstead upgrade finish`")
    expect(client("lock", name=lock, shared=True, wait=100), error="refused", message=containing("upgrade finish"))
    expect(fields_sent(), sent={("mode",)})
    link.refuse(400, code="invalid_field", message="unknown field")
    expect(client("acquire", name=lock, also=[f"{lock}/2"]), error="refused")
    expect(fields_sent(), sent={("names",)})
    # A call sends only the terms that it needs.
    link.serve()
    expect(client("acquire", name=lock), token=TOKEN)
    expect(fields_sent(), sent={()})
