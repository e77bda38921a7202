"""Cases about batches: renewals that are due go together, and a batch that fails costs no lock.

These rules add to those of docs/writing-a-client.md:

- After a 401 or 413 for one operation, send it alone.
- Silence counts as a failure for a batch of renewals. For another batch, send one operation alone beside it. The batch
  has failed if only that is answered, and no batch within 0.5 s of it.
- If one caller gives up its acquire, read the response and release the grant, unless the caller has it from another copy.
  The node gives grants back only if the connection closes before it has written any of the response.

Single calls can't carry a backlog. So a client with very many locks tries a batch each second even during such a pause,
and an answer ends the pause. It renews the most urgent first, and gives a busy node longer before it repeats a batch. It
moves renewals forward, so that locks that were taken together don't renew together.
"""

import json
import time
from functools import partial

from tests.clients.conformance.answers import SPOILED, html, with_fields
from tests.clients.conformance.registry import case, needs_a_lasting_client, needs_background_renewals
from tests.support.expect import FENCE, Unexpected, between, containing, eventually, expect
from tests.support.messages import BATCH

TTL = 12
BODY_BYTES_MAX = 60_000
NOT_HOLDER = {"status": 409, "body": {"error": {"code": "not_holder", "message": "the lock is not yours"}}}

# What a link may answer to a batch, although it passes single calls on.
FAILURES = {
    "a proxy's 413": lambda *_: html(413),
    "a proxy's 502": lambda *_: html(502),
    "garbage": lambda link, request: SPOILED["a node's headers with an array"](link.forward(request)),
    "too few answers": lambda link, request: with_fields(link.forward(request), answers=[NOT_HOLDER]),
}


def make_all_due(*clients, meanwhile=lambda: None):
    """Stops the clients until all their locks are due, however far apart a busy machine has granted them."""
    for client in clients:
        client.stop()
    time.sleep(TTL / 4)
    meanwhile()
    for client in clients:
        client.go_on()


def outlast_the_ttl(t, client, prefix, count, taken):
    """All guards still have their locks when the first leases, which began before `taken`, are over."""
    time.sleep(max(0, taken + TTL - time.monotonic()))
    expect(client("held_many", prefix=prefix), held=count)
    expect({"holders": len(t.cluster.get(f"{prefix}{count - 1}")["fences"])}, holders=1)


@case
@needs_a_lasting_client
@needs_background_renewals
def batches_renew_many_guards_with_few_requests(t):
    link, prefix, count = t.link(), f"{t.lock()}/", 30
    client = t.client(link.url)
    expect(client("lock_many", prefix=prefix, count=count, ttl=TTL))
    taken = time.monotonic()
    make_all_due(client)

    # Only the latest requests count: on a busy machine a batch may be slow, and single calls follow it.
    def has_renewed_with_few_requests():
        return sum(len(request.renewed) for request in link.requests[-10:]) >= 2 * count

    eventually(f"10 requests in a row carry {2 * count} renewals", has_renewed_with_few_requests, within=60)
    outlast_the_ttl(t, client, prefix, count, taken)


@case
@needs_a_lasting_client
@needs_background_renewals
def batches_that_fail_lose_no_lock_and_are_not_tried_again_and_again(t):
    times, count = {what: [] for what in FAILURES}, 8
    prefixes = {what: f"{t.lock()}/{number}/" for number, what in enumerate(FAILURES)}

    def fail_batches(link, what, request):
        if request.path != BATCH:
            return link.forward(request)
        times[what].append(time.monotonic())
        return FAILURES[what](link, request)

    clients = {}
    for what in FAILURES:
        link = t.link()
        link.rule = partial(fail_batches, link, what)
        clients[what] = t.client(link.url)
    for what, client in clients.items():
        client.begin("lock_many", prefix=prefixes[what], count=count, ttl=TTL)
    for client in clients.values():
        expect(client.answer())
    taken = time.monotonic()
    make_all_due(*clients.values())
    for what, client in clients.items():
        try:
            first = eventually("a batch", times[what].copy)[0]
            outlast_the_ttl(t, client, prefixes[what], count, taken)
            # The pause is 10 s. A client that was stopped may send one more batch before it reads the failure.
            expect({"more_batches": sum(first < at < first + 10 for at in times[what])}, more_batches=between(0, 1))
        except Unexpected as error:
            raise Unexpected(f"with {what}: {error}") from None


def batches_go_on_after(t, spoil, is_healed):
    """The first batch meets `spoil` at one of two endpoints. With `is_healed`, the other endpoint fails afterwards."""
    links, prefix, count, failed = [t.link(), t.link()], f"{t.lock()}/", 30, []

    def rule(link, request):
        if request.path == BATCH and not failed:
            failed.append((link, time.monotonic()))
            return spoil(link)
        is_down = failed and (link is failed[0][0]) != is_healed
        return spoil(link) if is_down else link.forward(request)

    for link in links:
        link.rule = partial(rule, link)
    client = t.client(",".join(link.url for link in links))
    expect(client("lock_many", prefix=prefix, count=count, ttl=TTL))
    taken = time.monotonic()
    make_all_due(client)
    first, failed_at = eventually("a batch", failed.copy)[0]
    working = next(link for link in links if (link is first) == is_healed)
    # Renewals are due every 3 s, and a pause of batches lasts 10 s.
    eventually("another batch", lambda: len(working.asked(BATCH)) > is_healed, failed_at + 9.5 - time.monotonic())
    outlast_the_ttl(t, client, prefix, count, taken)


@case
@needs_a_lasting_client
@needs_background_renewals
def batches_go_on_at_one_address_after_they_have_failed_at_another(t):
    batches_go_on_after(t, lambda _: html(502), is_healed=False)


@case
@needs_a_lasting_client
@needs_background_renewals
def batches_go_on_at_a_node_that_was_only_without_a_leader(t):
    batches_go_on_after(t, lambda link: link.error(503, code="no_leader", message="no leader"), is_healed=True)


@case
@needs_a_lasting_client
@needs_background_renewals
def batches_lose_a_broken_lock_alone(t):
    link, prefix = t.link(), f"{t.lock()}/"
    client = t.client(link.url)
    expect(client("lock_many", prefix=prefix, count=4, ttl=TTL))
    # Several, because a client may send the first renewals that are due alone.
    broken = {name: client("lock", name=name, ttl=TTL) for name in (t.lock() + f"-{number}" for number in range(6))}
    for taken in broken.values():
        expect(taken, fence=FENCE)
    make_all_due(client, meanwhile=lambda: [t.cluster.break_lock(name, it["fence"]) for name, it in broken.items()])
    for name in broken:
        expect(client("lost", name=name, within=30), lost=True, reason="not_holder")
    in_a_batch = [name for name in broken if any(name in batch.renewed for batch in link.asked(BATCH))]
    expect({"was_in_a_batch": bool(in_a_batch)}, was_in_a_batch=True)
    if not t.kills:  # One is enough: the node may not have applied the latest breaks yet.
        expect({"errors": [client("unlock", name=name) for name in in_a_batch]}, errors=containing("a test"))
    expect(client("held_many", prefix=prefix), held=4)
    expect(client("unlock_many", prefix=prefix))


@case
@needs_a_lasting_client
@needs_background_renewals
def batches_of_long_names_with_escapes_stay_within_the_limit(t):
    # Every encoder escapes quotes and backslashes, and some also the other two. The numbers take the last two bytes.
    prefix, count = f"{t.lock()}/" + '"\\"\\<é' * 130, 40
    prefix += '"' * (1_022 - len(prefix.encode()))
    assert count * len(json.dumps(prefix, ensure_ascii=False).encode()) > BODY_BYTES_MAX
    link = t.link()
    client = t.client(link.url)
    expect(client("lock_many", prefix=prefix, count=count, ttl=TTL))
    taken = time.monotonic()
    make_all_due(client)
    outlast_the_ttl(t, client, prefix, count, taken)
    longest = max((len(batch.body) for batch in link.asked(BATCH)), default=0)
    expect({"longest_batch_bytes": longest}, longest_batch_bytes=between(1, BODY_BYTES_MAX))
