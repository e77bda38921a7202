"""Cases about owners: guards that share a token, labels, and programs that wait for themselves.

    lock, unlock   "background": true starts the call in another thread or task, and answers {} at once
    join           waits for the call that was started last, and gives its answer
    lock           "second": true uses a second client of the same process
    unlock         "keep": seconds ends the guard by keeping its lock
    nest           takes "name" in a block with the options "outer", and inside that block with the options "inner"

`lock`, `held`, `lost` and `unlock` take "guard", the key of the guard in the driver. The default is the lock's name.
Rust's guards have no owner. They share a token if they share a request id, so its driver makes one of the owner.
"""

import json
import threading

from tests.clients.conformance.answers import ACQUIRE, RENEW
from tests.clients.conformance.registry import case, needs_background_renewals, not_for
from tests.support.expect import FENCE, TOKEN, above, between, containing, eventually, expect

RELEASE = "/v1/locks/release"
WARNING = "waits for itself"
# Longer than any case, so a lock that becomes free was released.
MINE = {"owner": "me", "ttl": 600}

needs_guards_with_an_owner = not_for("cli", because="exec has no owner")
needs_two_calls_at_once = not_for("php", because="PHP makes one call at a time")


def nest(client, lock, ttl=MINE["ttl"], second=False):
    """Makes the guards "outer" and "inner", and returns their fence."""
    fence = client("lock", name=lock, guard="outer", **MINE | {"ttl": ttl})["fence"]
    expect(client("lock", name=lock, guard="inner", second=second, **MINE | {"ttl": ttl}), fence=fence)
    return fence


def hold_back_grants(link, then=lambda response: response):
    """Acquires take effect from now on, but are answered only after the second event. The first says that one has."""
    is_decided, may_answer = threading.Event(), threading.Event()

    def rule(request):
        response = link.forward(request)
        if request.path != ACQUIRE:
            return response
        is_decided.set()
        may_answer.wait(60)
        return then(response)

    link.rule = rule
    return is_decided, may_answer


def note_the_next_grant(link):
    """Returns the list that gets it. Not every client shows the token of a guard."""
    grants = []

    def note(_, response):
        grants.append(json.loads(response.body))
        return response

    link.spoil_answer_to(ACQUIRE, note)
    return grants


def labels_of(t, lock):
    return t.cluster.get(lock)["holders"][0]["metadata"]


@case
@needs_guards_with_an_owner
def an_owner_has_its_lock_until_its_last_guard_ends(t):
    client, lock = t.client(), t.lock()
    for first, last, is_second_client in ("inner", "outer", False), ("outer", "inner", False), ("inner", "outer", True):
        fence = nest(client, lock, second=is_second_client)
        expect(client("unlock", name=lock, guard=first))
        expect(t.cluster.get(lock), fences=[fence])
        expect(client("held", name=lock, guard=last), held=True)
        expect(client("unlock", name=lock, guard=last))
        expect(t.cluster.get(lock), fences=[])


@case
@needs_guards_with_an_owner
def an_owner_may_nest_several_locks_in_any_order(t):
    client, one, other = t.client(), f"{t.lock()}/1", f"{t.lock()}/2"
    fence = client("lock", name=one, also=[other], **MINE)["fence"]
    expect(client("lock", name=other, also=[one], **MINE), fence=fence)
    expect(client("unlock", name=other))
    expect(t.cluster.get(other), fences=[fence])
    expect(client("unlock", name=one))
    expect(t.cluster.get(other), fences=[])


@case
@needs_guards_with_an_owner
@needs_two_calls_at_once
def an_owner_keeps_a_lock_whose_grant_is_on_its_way_to_another_guard(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url, timeout=60)
    fence = client("lock", name=lock, guard="first", **MINE)["fence"]
    is_decided, may_answer = hold_back_grants(link)
    expect(client("lock", name=lock, background=True, **MINE))
    eventually("the second acquire is decided", is_decided.is_set)
    expect(client("unlock", name=lock, guard="first"))
    may_answer.set()
    expect(client("join"), fence=fence)
    expect(t.cluster.get(lock), fences=[fence])
    expect(client("unlock", name=lock))
    expect(t.cluster.get(lock), fences=[])


@case
@needs_guards_with_an_owner
@needs_two_calls_at_once
def an_owner_releases_its_lock_when_the_acquire_that_it_was_left_to_fails(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url, timeout=60)
    expect(client("lock", name=lock, guard="first", **MINE), fence=FENCE)
    is_decided, may_answer = hold_back_grants(link, lambda _: link.error(400, code="invalid_ttl", message="no"))
    expect(client("lock", name=lock, background=True, **MINE))
    eventually("the second acquire is decided", is_decided.is_set)
    expect(client("unlock", name=lock, guard="first"))
    may_answer.set()
    expect(client("join"), error="refused")
    t.cluster.until_free(lock)


@case
@needs_guards_with_an_owner
@needs_two_calls_at_once
def an_owner_does_not_send_a_release_that_was_put_off_beyond_its_deadline(t):
    """Another program with that owner may have the token by then."""
    link, lock, ttl = t.link(), t.lock(), 4
    client, grants = t.client(link.url, timeout=60), note_the_next_grant(link)
    fence = client("lock", name=lock, guard="first", **MINE | {"ttl": ttl})["fence"]
    is_decided, may_answer = hold_back_grants(link, lambda _: link.error(400, code="invalid_ttl", message="no"))
    expect(client("lock", name=lock, background=True, **MINE | {"ttl": ttl}))
    eventually("the second acquire is decided", is_decided.is_set)
    expect(client("unlock", name=lock, guard="first"))
    t.cluster.ask(RENEW, {"name": lock, "token": grants[0]["token"], "ttl_ms": 600_000})
    may_answer.wait(ttl)  # Nothing sets it: the guard's deadline passes.
    may_answer.set()
    expect(client("join"), error="refused")
    link.serve()
    expect(client("with", name=f"{lock}/next", work=0.5), fence=FENCE)
    expect(t.cluster.get(lock), fences=[fence])


@case
@needs_guards_with_an_owner
@needs_two_calls_at_once
def an_owner_waits_for_its_release_before_it_acquires_again(t):
    link, lock, may_release = t.link(), t.lock(), threading.Event()

    def hold_back_releases(request):
        if request.path == RELEASE:
            may_release.wait(60)
        return link.forward(request)

    link.rule = hold_back_releases
    client = t.client(link.url, timeout=60)
    fence = client("lock", name=lock, guard="first", **MINE)["fence"]
    expect(client("unlock", name=lock, guard="first", background=True))
    eventually("the release is sent", lambda: link.asked(RELEASE))
    expect(client("lock", name=lock, background=True, **MINE))
    # A client repeats a silent release after a second. An acquire that doesn't wait has come long before.
    copies = len(link.asked(RELEASE))
    eventually("the release is repeated", lambda: len(link.asked(RELEASE)) > copies, within=40)
    may_release.set()
    taken = client("join")
    expect(taken, fence=above(fence))
    expect(t.cluster.get(lock), fences=[taken["fence"]])


@case
@needs_guards_with_an_owner
@needs_two_calls_at_once
@not_for("rust", because="a request id can't be used on other terms")
def an_owner_that_waits_on_other_terms_gets_the_lock_that_it_releases(t):
    client, lock = t.client(), t.lock()
    fence = client("lock", name=lock, guard="first", **MINE)["fence"]
    expect(client("lock", name=lock, shared=True, wait=60, background=True, **MINE))
    t.cluster.until_waiting(lock, 1)
    expect(client("unlock", name=lock, guard="first"))
    expect(client("join"), fence=above(fence))


@case
@needs_guards_with_an_owner
def an_owner_that_releases_the_bare_token_frees_the_lock_and_loses_its_guards(t):
    link, lock = t.link(), t.lock()
    grants = note_the_next_grant(link)
    client = t.client(link.url)
    nest(client, lock)
    expect(client("release", name=lock, token=grants[0]["token"]))
    expect(t.cluster.get(lock), fences=[])
    for guard in "outer", "inner":
        expect(client("held", name=lock, guard=guard), held=False, reason="not_holder")


@case
@needs_guards_with_an_owner
@needs_two_calls_at_once
def an_owner_does_not_count_on_a_grant_whose_bare_token_it_has_released_meanwhile(t):
    link, lock = t.link(), t.lock()
    grants = note_the_next_grant(link)
    client = t.client(link.url, timeout=60)
    expect(client("lock", name=lock, guard="first", **MINE), fence=FENCE)
    is_decided, may_answer = hold_back_grants(link)
    expect(client("lock", name=lock, background=True, **MINE))
    eventually("the second acquire is decided", is_decided.is_set)
    expect(client("release", name=lock, token=grants[0]["token"]))
    may_answer.set()
    # It may ask again, or give a guard that is lost.
    if client("join")["fence"] == grants[0]["fence"]:
        expect(client("held", name=lock), held=False)


@case
@needs_guards_with_an_owner
def an_owner_does_not_release_what_its_inner_guard_has_kept(t):
    client, lock = t.client(), t.lock()
    nest(client, lock)
    expect(client("unlock", name=lock, guard="inner", keep=3_600))
    expect(client("unlock", name=lock, guard="outer"))
    holders = t.cluster.get(lock)["holders"]
    expect(holders[0] if holders else {}, done=True, expires_in_ms=between(3_000_000, 3_600_000))


@case
@needs_guards_with_an_owner
@needs_background_renewals
def an_owner_does_not_restart_the_keep_of_its_inner_guard_with_each_renewal(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url)
    nest(client, lock, ttl=12)
    expect(client("unlock", name=lock, guard="inner", keep=3_600))
    link.requests.clear()
    renewal = eventually("a renewal", lambda: link.asked("/v1/locks/renew"), within=30)[0]
    # Without a TTL of its own, it would get that of the hold, which is an hour by now.
    expect(renewal.fields, ttl_ms=between(1, 12_000))


@case
def an_owner_in_a_new_process_replaces_the_labels(t):
    lock = t.lock()
    body = {"name": lock, "owner": "me", "ttl_ms": 600_000, "metadata": {"pid": "0", "address": "10.0.0.7"}}
    token = t.cluster.ask("/v1/locks/acquire", body)["token"]
    expect(t.client()("acquire_as", name=lock, owner="me"), token=token)
    labels = labels_of(t, lock)
    expect({"is_old_pid": labels.get("pid") == "0", "address": labels.get("address")}, is_old_pid=False, address=None)


@case
@needs_guards_with_an_owner
def an_owner_leaves_the_labels_of_its_outer_guard_alone(t):
    client, lock = t.client(), t.lock()
    fence = client("lock", name=lock, guard="outer", labels={"why": "outer"}, **MINE)["fence"]
    expect(client("lock", name=lock, labels={"why": "inner"}, second=True, **MINE), fence=fence)
    if t.language != "rust":
        expect(client("acquire_as", name=lock, **MINE), token=TOKEN)
    expect(labels_of(t, lock), why="outer")


@case
@not_for("cli", because="the command line's own tests cover a nested exec")
def a_program_that_waits_for_itself_is_warned(t):
    lock = t.lock()
    for outer, inner in ({}, {}), ({"shared": True}, {}), ({"also": [f"{lock}/2"]}, {"limit": 2}):
        client = t.client()
        expect(client("nest", name=lock, outer=outer, inner=inner | {"wait": 0.2}), error="held")
        expect({"said": client.said()}, said=containing(WARNING, lock))


@case
@not_for("cli", because="the command line's own tests cover a nested exec")
def a_program_that_does_not_wait_for_itself_is_not_warned(t):
    client, lock = t.client(), t.lock()
    for terms in {"shared": True}, {"limit": 2}, {"owner": "me"}:
        expect(client("nest", name=lock, outer=terms, inner=terms | {"wait": 30}))
    expect(client("nest", name=lock, outer={}, inner={}), error="held")
    t.cluster.hold(lock)
    expect(client("lock", name=lock, wait=0.2), error="held")
    expect({"is_warned": WARNING in client.said()}, is_warned=False)
