"""What each client must do, case by case, on a cluster that nobody disturbs."""

import secrets
import socket
import time
from pathlib import Path

from tests.clients.conformance.registry import case, needs_a_lasting_client, not_for
from tests.support.cluster import Waiter
from tests.support.expect import FENCE, TOKEN, above, between, containing, eventually, expect, one_of, other_than
from tests.support.messages import Response
from tests.support.ports import free_port

ODD_NAMES = [
    "../a//b/.",
    "%2F%zz%00",
    " a space before, behind, and  two ",
    "#?&=+;,",
    "\"'\\`$(ls)",
    "\0\1\x1f\x7f\r\n\t",
    "😀👩‍🚀 é e\u0301 ß",
    "\u202eright to left\u200f",
    "\u2028\ufeff\uffff",
]


def trusting(t, key=None, allow="acquire:*"):
    """The environment of a client of the cluster that speaks TLS."""
    if key is None:
        # Clients are made side by side, and no name can be had twice.
        name = f"k{secrets.token_hex(8)}"
        key = t.secured.certificates.new_key(t.secured.endpoints, name, allow)
    return {"LOCKSTEAD_KEY": key, "LOCKSTEAD_CA": str(t.secured.certificates.ca)}


# The longest comes first, so that the others go on beside it.
@case
def each_acquire_gets_a_token_of_its_own_and_a_higher_fence(t):
    client, lock = t.client(), t.lock()
    first = client("acquire", name=lock)
    expect(first, token=TOKEN)
    fence = t.cluster.get(lock)["fences"][0]
    expect(client("release", name=lock, token=first["token"]))
    second = client("acquire", name=lock)
    expect(second, token=TOKEN)
    expect(second, token=other_than(first["token"]))
    expect(client("get", name=lock), fences=[above(fence)], waiters=0)


@case
def a_lock_that_somebody_holds_is_refused_with_the_fence_of_its_holder(t):
    client, lock = t.client(), t.lock()
    held = t.cluster.hold(lock)
    expect(client("acquire", name=lock), error="held", fences=[held["fence"]])
    expect(client("lock", name=lock), error="held", fences=[held["fence"]])
    expect(client("with", name=lock, work=0), error="held", fences=[held["fence"]])


@case
def a_released_lock_is_free_and_cannot_be_released_again(t):
    client, lock = t.client(), t.lock()
    token = client("acquire", name=lock)["token"]
    expect(client("release", name=lock, token=token))
    expect(client("get", name=lock), fences=[], waiters=0)
    expect(client("release", name=lock, token=token), error=t.gone)


@case
def acquire_as_renews_what_is_mine_takes_what_is_free_and_refuses_all_else(t):
    client, lock = t.client(), t.lock()
    mine = client("acquire_as", name=lock, owner="me", ttl=5)
    expect(mine, token=TOKEN)
    expect(client("acquire_as", name=lock, owner="me", ttl=60), token=mine["token"])
    holder = t.cluster.get(lock)["holders"][0]
    expect(holder, owner="me", expires_in_ms=between(40_000, 60_000))
    expect(client("acquire_as", name=lock, owner="you"), error="held", fences=[holder["fence"]])
    expect(client("release", name=lock, token=mine["token"]))
    expect(client("acquire_as", name=lock, owner="you"), token=other_than(mine["token"]))


@case
def a_renewal_prolongs_a_lock_and_never_shortens_it(t):
    client, lock = t.client(), t.lock()
    token = client("acquire", name=lock, ttl=10)["token"]
    for ttl in {"ttl": 60}, {"ttl": 1}, {}:
        expect(client("renew", name=lock, token=token, **ttl))
        expect(t.cluster.get(lock)["holders"][0], expires_in_ms=between(40_000, 60_000))
    expect(client("renew", name=lock, token="0" * 32), error="not_holder")


@case
def a_ttl_is_30_s_unless_another_is_asked_for(t):
    client, lock = t.client(), t.lock()
    token = client("acquire", name=lock)["token"]
    expect(t.cluster.get(lock)["holders"][0], expires_in_ms=between(15_000, 30_000))
    expect(client("release", name=lock, token=token))
    expect(client("lock", name=lock), valid_for=between(15, 29.7))


@case
def a_ttl_out_of_range_is_refused_and_named(t):
    client, lock = t.client(), t.lock()
    for ttl in 0.05, 100_000:
        for op in {"op": "acquire"}, {"op": "lock"}, {"op": "acquire_as", "owner": "me"}:
            expect(client(**op, name=lock, ttl=ttl), error="refused", message=containing("ttl"))
    token = client("acquire", name=lock)["token"]
    expect(client("renew", name=lock, token=token, ttl=0.05), error="refused", message=containing("ttl"))


@case
def a_name_that_is_empty_or_too_long_is_refused(t):
    client = t.client()
    for name in "", "é" * 513:
        expect(client("acquire", name=name), error="refused", message=containing("name"))
        expect(client("get", name=name), error="refused", message=containing("name"))


@case
@not_for("cli", because="an argument can't contain NUL")
def any_name_means_the_same_lock_in_every_call(t):
    client = t.client()
    longest = t.label + "é" * 512
    names = [f"{odd}{t.label}{odd}" for odd in ODD_NAMES] + [longest.encode()[:1024].decode(errors="ignore")]
    for name in names:
        taken = client("lock", name=name)
        expect(taken, fence=FENCE)
        expect(client("get", name=name), fences=[taken["fence"]], waiters=0)
        expect(client("list", prefix=name), names=[name])
        expect(client("acquire", name=name), error="held", fences=[taken["fence"]])
        broken = client("break", name=name, fence=taken["fence"], reason=name[:80], holder_is_dead=True)
        expect(broken, free_in=0)
        expect(client("unlock", name=name), error=t.gone)
        token = client("acquire_as", name=name, owner=name[:80])["token"]
        expect(client("renew", name=name, token=token))
        expect(client("release", name=name, token=token))


@case
def names_that_only_look_alike_are_two_locks(t):
    client, lock = t.client(), t.lock()
    for name in "\u00e9", "e\u0301", "E\u0301", "e\u0301 ":
        expect(client("acquire", name=lock + name), token=TOKEN)


@case
def a_wait_ends_when_its_time_is_over(t):
    client, lock = t.client(), t.lock()
    held = t.cluster.hold(lock)
    for op in "acquire", "lock":
        begun = time.monotonic()
        expect(client(op, name=lock, wait=1.5), error="held", fences=[held["fence"]])
        expect({"seconds waited": time.monotonic() - begun}, **{"seconds waited": between(1.45, 30)})
    expect(t.cluster.get(lock), waiters=0)


@case
def who_waits_gets_the_lock_in_turn(t):
    first, second, lock = t.client(), t.client(), t.lock()
    held = t.cluster.hold(lock)
    first.begin("lock", name=lock, wait=100)
    t.cluster.until_waiting(lock, 1)
    second.begin("acquire", name=lock, wait=100)
    t.cluster.until_waiting(lock, 2)
    t.cluster.release(held)
    taken = first.answer()
    expect(taken, fence=above(held["fence"]))
    expect(t.cluster.get(lock), fences=[taken["fence"]])
    t.cluster.until_waiting(lock, 1)
    expect(first("unlock", name=lock))
    expect(second.answer(), token=TOKEN)


@case
def of_a_hundred_waiters_each_gets_the_lock_once_in_the_order_of_arrival(t):
    t.must_be_direct()  # Of the hundred, only one would go through a load balancer.
    client, lock = t.client(), t.lock()
    held = t.cluster.hold(lock)

    def queue_up(count, total):
        waiters = [Waiter(t.cluster, lock, releases=True) for _ in range(count)]
        t.cluster.until_waiting(lock, total)
        return waiters

    def fences_of(waiters):
        return {waiter.grant()["fence"] for waiter in waiters}

    before = queue_up(49, total=49)
    client.begin("lock", name=lock, wait=200)
    t.cluster.until_place_is_safe(lock, 50)
    behind = queue_up(50, total=100)
    t.cluster.release(held)
    taken = client.answer()
    expect(taken, fence=FENCE)
    expect(t.cluster.get(lock), fences=[taken["fence"]])
    expect(client("unlock", name=lock))
    fences = sorted({*fences_of(before), taken["fence"], *fences_of(behind)})
    expect({"grants": len(fences), "first": set(fences[:49])}, grants=100, first=fences_of(before))
    expect(taken, fence=fences[49])
    expect(t.cluster.get(lock), fences=[], waiters=0)


@case
def a_guard_renews_its_lock_until_it_is_released(t):
    guard, other, lock = t.client(), t.client(), t.lock()
    taken = guard("lock", name=lock, ttl=4)
    expect(taken, fence=FENCE, valid_for=between(0, 3.96))
    expect(other("acquire", name=lock, wait=9), error="held", fences=[taken["fence"]])
    expect(guard("held", name=lock), held=True, valid_for=between(0, 3.96))
    expect(guard("lost", name=lock, within=0.1), lost=False)
    if "token" in taken:  # Rust's guard keeps it to itself.
        expect(other("renew", name=lock, token=taken["token"]))
    expect(guard("unlock", name=lock))
    expect(other("get", name=lock), fences=[], waiters=0)


@case
@not_for("cli", because="the lock of exec is renewed by another process")
def whoever_was_stopped_for_longer_than_its_ttl_knows_at_once_that_the_lock_is_lost(t):
    guard, lock = t.client(), t.lock()
    taken = guard("lock", name=lock, ttl=1)
    guard.stop()
    held = t.cluster.hold(lock)
    expect(held, fence=above(taken["fence"]))
    guard.begin("held", name=lock)
    guard.go_on()
    expect(guard.answer(), held=False, valid_for=between(-1_000, 0))
    expect(guard("lost", name=lock, within=10), lost=True)
    expect(guard("unlock", name=lock), error=t.gone)
    expect(t.cluster.get(lock), fences=[held["fence"]])


@case
def the_block_form_releases_the_lock(t):
    client, lock = t.client(), t.lock()
    expect(client("with", name=lock, work=0.2), fence=FENCE)
    expect(client("get", name=lock), fences=[], waiters=0)


@case
def the_block_form_says_that_the_lock_was_lost(t):
    client, lock = t.client(), t.lock()
    client.begin("with", name=lock, work=300, ttl=8)
    fence = eventually("the lock is held", lambda: t.cluster.get(lock)["fences"])[0]
    t.cluster.break_lock(lock, fence)
    expect(client.answer(), error="not_holder")


@case
def work_that_succeeds_keeps_its_lock_for_a_time_that_counts_from_the_grant(t):
    client, lock = t.client(), t.lock()
    fence = client("with", name=lock, work=2, keep=600)["fence"]
    expect(t.cluster.get(lock)["holders"][0], done=True, expires_in_ms=between(500_000, 598_000))
    expect(t.client()("with", name=lock, work=0, keep=600), error="held", fences=[fence])
    expect(client("with", name=f"{lock}/3", work=0.5, keep=0.4), fence=FENCE)
    expect(client("get", name=f"{lock}/3"), fences=[], waiters=0)


@case
def work_is_done_although_the_answer_that_says_so_is_lost(t):
    link, lock = t.link(), t.lock()
    # The renewal before the grant only checks the keep.
    link.at_the_next_acquire(lambda: link.lose_answer_to("/v1/locks/renew"))
    expect(t.client(link.url)("with", name=lock, work=0, keep=600), fence=FENCE)
    t.must_have_lost_an_answer(link)
    expect(t.cluster.get(lock)["holders"][0], done=True)


@case
def only_those_who_would_do_the_same_work_stop_waiting_when_it_is_done(t):
    same, other, lock = t.client(), t.client(), t.lock()
    held = t.cluster.hold(lock)
    same.begin("with", name=lock, work=0, wait=7_200, keep=36_000)
    other.begin("lock", name=lock, wait=7_200)
    t.cluster.until_waiting(lock, 2)
    t.cluster.ask("/v1/locks/renew", {"name": lock, "token": held["token"], "done": True})
    expect(same.answer(within=20), error="held", fences=[held["fence"]])
    same.begin("with", name=lock, work=0, wait=7_200, keep=36_000)
    expect(same.answer(within=20), error="held", fences=[held["fence"]])
    t.cluster.until_waiting(lock, 1)
    t.cluster.break_lock(lock, held["fence"], holder_is_dead=True)
    expect(other.answer(), fence=above(held["fence"]))


@case
def work_that_fails_frees_its_lock_at_once(t):
    client, lock = t.client(), t.lock()
    expect(client("with", name=lock, work=0, fails=True, keep=600), failed=True)
    expect(client("get", name=lock), fences=[], waiters=0)


@case
def a_lock_that_cannot_be_kept_is_an_error(t):
    link, client, lock = t.link(), t.client(), t.lock()
    client.begin("with", name=f"{lock}/lost", work=300, ttl=8, keep=600)
    fence = eventually("the lock is held", lambda: t.cluster.get(f"{lock}/lost")["fences"])[0]
    t.cluster.break_lock(f"{lock}/lost", fence)
    expect(client.answer(), error="not_holder")
    link.at_the_next_acquire(lambda: link.refuse(503, code="no_leader", message="no leader answered in time"))
    seen = t.client(link.url)("with", name=f"{lock}/silent", work=1, ttl=3, keep=600)
    expect(seen, error=one_of("not_holder", "unavailable"))


@case
def a_guard_is_told_that_its_lock_was_broken_before_its_time_is_over(t):
    guard, lock = t.client(), t.lock()
    taken = guard("lock", name=lock, ttl=24)
    t.cluster.break_lock(lock, taken["fence"])
    expect(guard("lost", name=lock, within=18), lost=True)
    expect(guard("held", name=lock), held=False)
    expect(guard("unlock", name=lock), error=t.gone)


@case
def a_broken_lock_goes_to_nobody_while_its_holder_may_count_on_it(t):
    client, lock = t.client(), t.lock()
    held = t.cluster.hold(lock, ttl_ms=60_000)
    fence = held["fence"]
    expect(client("break", name=lock, fence=fence + 1, reason="stuck"), error=t.gone)
    expect(client("break", name=lock, fence=fence, reason="stuck"), free_in=between(30, 60))
    expect(client("acquire", name=lock), error="held", fences=[fence])
    expect(client("renew", name=lock, token=held["token"]), error="not_holder")
    expect(t.cluster.get(lock)["holders"][0]["cooldown"], why="broken", reason="stuck")


@case
def a_broken_lock_whose_holder_is_dead_is_free_at_once(t):
    client, lock = t.client(), t.lock()
    held = t.cluster.hold(lock)
    expect(client("break", name=lock, fence=held["fence"], reason="gone", holder_is_dead=True), free_in=0)
    expect(client("acquire", name=lock), token=TOKEN)


@case
def a_delay_keeps_a_lost_lock_taken_but_not_a_released_one(t):
    client, lock = t.client(), t.lock()
    expect(client("lock", name=lock, ttl=5, delay=40), fence=FENCE)
    expect(client("unlock", name=lock))
    taken = client("lock", name=lock, ttl=5, delay=40)
    expect(taken, fence=FENCE)
    expect(t.cluster.break_lock(lock, taken["fence"]), free_in_ms=between(40_000, 45_000))


@case
def others_see_the_labels_and_the_owner_of_a_lock(t):
    client, lock = t.client(), t.lock()
    labels = {"host": "web-3", "Grund": "„Bericht“ 😀"}
    # In Rust and on the command line only `acquire_as` takes an owner.
    owner = {} if t.language in ("rust", "cli") else {"owner": "me"}
    expect(client("lock", name=lock, labels=labels, **owner), fence=FENCE)
    holder = t.cluster.get(lock)["holders"][0]
    expect(holder, **owner)
    expect(holder["metadata"], **labels)


@case
@not_for("cli", because="it names the job, and has messages of its own")
@not_for("rust", because="it gives the holders themselves instead of a text")
def whoever_looks_at_a_lock_sees_which_program_holds_it(t):
    client, lock = t.client(), t.lock()
    fence = client("lock", name=lock, labels={"why": "é" * 200})["fence"]
    script = next(part for part in t.command if isinstance(part, Path))
    program, host, pid = script.name, socket.gethostname(), str(client.process.pid)
    seen = t.cluster.get(lock)["holders"][0]["metadata"]
    expect(seen, program=program, host=host, pid=pid, why="é" * 128)
    who = f"by {program} on {host} (pid {pid})".lower()
    expect(client("acquire", name=lock), error="held", message=containing(f"the lock is held {who} since 2"))
    t.cluster.break_lock(lock, fence)
    expect(client("acquire", name=lock), error="held", message=containing(f"the lock was lost {who}; free in "))
    client("with", name=f"{lock}/2", work=0, keep=71_000)
    done = containing(f"the work was done {who}; free in 19")  # hours
    expect(client("acquire", name=f"{lock}/2"), error="held", message=done)
    t.cluster.ask("/v1/locks/acquire", {"name": f"{lock}/3", "owner": "me"})
    expect(client("acquire", name=f"{lock}/3"), error="held", message=containing('held by "me"'))


@case
def a_list_of_several_pages_is_whole_and_in_order(t):
    client = t.client()
    expect(client("list", prefix=t.crowd[0][:-4]), names=t.crowd)
    expect(client("list", prefix=t.lock()), names=[])


@case
def a_list_goes_on_after_a_page_that_is_shorter_than_its_limit(t):
    link = t.link()
    link.shorten_pages(300)
    expect(t.client(link.url)("list", prefix=t.crowd[0][:-4]), names=t.crowd)
    expect(vars(link), shortened=above(2))


@case
def a_waiter_that_was_killed_does_not_get_the_lock(t):
    client, lock = t.client(), t.lock()
    held = t.cluster.hold(lock)
    client.begin("acquire", name=lock, wait=100)
    t.cluster.until_waiting(lock, 1)
    t.kill(client)
    t.cluster.until_waiting(lock, 0)
    t.cluster.release(held)
    expect(t.cluster.get(lock), fences=[], waiters=0)


@case
@not_for("cli", because="its own tests cover pauses")
def a_refusal_says_why_a_lock_is_paused(t):
    client = t.client()
    t.cluster.hold(t.lock())
    expect(client("lock", name=t.lock()), error="held", paused=None)
    t.cluster.ask("/v1/admin/locks/pause", {"name": t.lock(), "reason": "a migration"})
    for terms in {}, {"schedule": "0 3 * * *", "zone": "UTC"}:
        refusal = client("lock", name=t.lock(), **terms)
        expect(refusal, error="held", paused="a migration", message=containing("a migration"))


@case
def a_cancelled_wait_leaves_the_queue_at_once(t):
    client, lock = t.client(), t.lock()
    t.cluster.hold(lock)
    client.begin("cancel", name=lock, wait=100, after=1)
    expect(client.answer(), cancelled=True)
    eventually("nobody waits any more", lambda: t.cluster.get(lock)["waiters"] == 0, within=5)


@case
def a_wait_that_is_cancelled_while_it_is_granted_leaves_no_lock_behind(t):
    client, lock = t.client(), t.lock()
    for early_ms in range(-4, 14, 2):
        held = t.cluster.hold(lock)
        begun = time.monotonic()
        client.begin("cancel", name=lock, wait=100, after=0.4)
        # The two have to meet, now and then.
        time.sleep(max(0, begun + 0.4 - early_ms / 1_000 - time.monotonic()))
        t.cluster.release(held)
        seen = client.answer()
        if "cancelled" not in seen:
            expect(seen, fence=above(held["fence"]))
            expect(client("unlock", name=lock))
        t.cluster.until_free(lock)


@case
def an_address_that_does_not_answer_is_passed_over(t):
    nobody = f"http://127.0.0.1:{free_port()}"
    for number, url in enumerate([nobody, t.hole(connects=True).url, t.hole(connects=False).url]):
        for wait in 0, 60:
            client = t.client(f"{url},{t.cluster.endpoints}")
            expect(client("acquire", name=f"{t.lock()}/{number}/{wait}", wait=wait), token=TOKEN)


@case
def an_acquire_whose_answer_is_lost_gets_the_same_lock_again(t):
    for number, wait in enumerate([{}, {"wait": 60}]):
        lock = f"{t.lock()}/{number}"
        with t.client_that_loses_an_answer("/v1/locks/acquire") as client:
            expect(client("lock", name=lock, **wait), fence=FENCE)
        expect(client("unlock", name=lock))
        expect(t.cluster.get(lock), fences=[], waiters=0)


@case
def a_change_whose_answer_is_lost_is_done_and_no_error(t):
    lock = t.lock()
    held = t.cluster.hold(lock)
    proof, killed = {"name": lock, "token": held["token"]}, {"reason": "gone", "holder_is_dead": True}

    def through_a_link_that_loses(path, op, **request):
        with t.client_that_loses_an_answer(path) as client:
            return client(op, **request)

    expect(through_a_link_that_loses("/v1/locks/renew", "renew", **proof, ttl=60))
    expect(through_a_link_that_loses("/v1/locks/release", "release", **proof))
    expect(t.cluster.get(lock), fences=[])
    held = t.cluster.hold(lock)
    broken = through_a_link_that_loses("/v1/admin/locks/break", "break", name=lock, fence=held["fence"], **killed)
    expect(broken, free_in=0)
    expect(t.cluster.get(lock), fences=[])


@case
def a_node_that_cannot_decide_for_a_while_is_asked_again(t):
    lock, link = t.lock(), t.link()
    client = t.client(link.url)
    for op in "acquire", "lock":
        link.refuse(503, code="no_leader", message="no leader with a majority answered in time")
        client.begin(op, name=f"{lock}/{op}")
        eventually("the client has asked three times", lambda: link.refused >= 3)
        link.serve()
        expect(client.answer())


@case
def a_cluster_that_grants_nothing_after_a_restore_is_no_other_holder(t):
    link = t.link()
    client = t.client(link.url)
    restored = {"hold_off_ms": 80_000_000, "retry_after_ms": 80_000_000}
    restored |= {"name": t.lock(), "queue_len": 0, "holders": [], "holder_count": 0, "permits_taken": 0}
    link.refuse(409, code="held", message="No locks are granted for another 22 h 13 min", **restored)
    expect(client("acquire", name=t.lock()), error="refused", message=containing("no locks are granted"))
    expect(client("lock", name=t.lock()), error="refused", message=containing("no locks are granted"))


@case
@needs_a_lasting_client
def a_node_of_another_cluster_is_not_asked_for_locks(t):
    # A client stays with the first cluster that answers, so that has to be the one whose node is never killed.
    lock, link = t.lock(), t.link(t.stranger.nodes[0], port=free_port())
    client = t.client(f"{link.url},{t.cluster.endpoints}")
    expect(client("acquire", name=f"{lock}/1"), token=TOKEN)
    link.close()
    expect(client("acquire", name=f"{lock}/2"), error="refused", message=containing("cluster"))
    expect(client("lock", name=f"{lock}/2", wait=60), error="refused", message=containing("cluster"))
    expect(t.cluster.get(f"{lock}/2"), fences=[], waiters=0)


@case
def over_https_and_with_a_key_it_is_the_same(t):
    silent = t.hole(connects=True).url.replace("http:", "https:")
    client, lock = t.client(f"{silent},{t.secured.endpoints}", **trusting(t)), t.lock()
    held = t.secured.hold(lock)
    client.begin("lock", name=lock, wait=60)
    t.secured.until_waiting(lock, 1)
    t.secured.release(held)
    expect(client.answer(), fence=above(held["fence"]))
    expect(client("list", prefix=lock), names=[lock])
    expect(client("unlock", name=lock))


@case
def a_wait_of_two_hours_ends_at_once_if_the_scheme_or_the_certificate_is_wrong(t):
    plain, secured = t.cluster.nodes[0].url, t.secured.nodes[0].url
    # The certificates of the nodes are for 127.0.0.1 and localhost.
    misnamed = t.tunnel(t.secured.nodes[0], listens_at="127.0.0.2").url
    for url, environment, advice in [
        (secured.replace("https:", "http:"), {}, "try https://"),
        (plain.replace("http:", "https:"), trusting(t), "try http://"),
        (secured, {}, "is lockstead_ca right?"),  # The system's CAs have signed nothing of it.
        (misnamed, trusting(t), "certificate"),
    ]:
        client = t.client(url, timeout=60, **environment)
        client.begin("lock", name=t.lock(), wait=7_200)
        expect(client.answer(within=20), error="unavailable", message=containing(url, advice))


@case
def a_wait_of_two_hours_ends_after_the_timeout_if_no_node_has_ever_answered(t):
    for url, advice in (t.web_server(404, b"<html>").url, "404"), (t.web_server(200, b"{}").url, "node"):
        client = t.client(url, timeout=2)
        client.begin("lock", name=t.lock(), wait=7_200)
        expect(client.answer(within=30), error="unavailable", message=containing(url, advice))


@case
def a_wait_outlasts_a_proxy_that_has_no_node_for_a_while(t):
    for number, (cluster, environment) in enumerate([(t.cluster, {}), (t.secured, trusting(t))]):
        link = t.tunnel(cluster.nodes[0])
        node, link.node = link.node, ("127.0.0.1", free_port())
        client = t.client(link.url, **environment)
        client.begin("lock", name=f"{t.lock()}/{number}", wait=7_200)
        eventually("the client has tried three times", lambda link=link: len(link.clients) >= 3)
        link.node = node
        expect(client.answer(), fence=FENCE)


@case
def a_guard_goes_on_renewing_even_if_what_answers_is_no_node(t):
    link, lock = t.link(), t.lock()
    guard = t.client(link.url)
    expect(guard("lock", name=lock, ttl=12), fence=FENCE)
    link.answer_changes_with(Response(404, b'{"error": {}}'))
    eventually("the guard has asked three times", lambda: link.refused >= 3)
    link.serve()
    expect(guard("lost", name=lock, within=12), lost=False)


@case
def a_key_that_is_not_enough_is_refused_at_once(t):
    for environment in trusting(t, key="lsk_wrong"), trusting(t, allow="acquire:billing/*"):
        seen = t.client(t.secured.endpoints, **environment)("lock", name=t.lock(), wait=60)
        expect(seen, error="refused", message=containing("key"))
        expect({"shown": environment["LOCKSTEAD_KEY"] in seen["message"]}, shown=False)


@case
def a_client_that_would_send_its_key_without_tls_is_not_made(t):
    for endpoints in t.cluster.endpoints, f"{t.secured.endpoints},{t.cluster.endpoints}":
        environment = trusting(t, key="lsk_secret")
        last_words = t.last_words_without_client(endpoints, **environment)
        expect({"said": last_words}, said=containing("https"))
        expect({"shown": environment["LOCKSTEAD_KEY"] in last_words}, shown=False)


@case
@needs_a_lasting_client
def only_a_ca_of_its_own_makes_a_client_follow_the_leader_to_an_address_it_was_not_given(t):
    own_ca = trusting(t)
    everybody_s_ca = {"LOCKSTEAD_KEY": own_ca["LOCKSTEAD_KEY"], "SSL_CERT_FILE": own_ca["LOCKSTEAD_CA"]}
    everybody_s_ca["NODE_EXTRA_CA_CERTS"] = everybody_s_ca["SSL_CERT_FILE"]
    for environment, error in (own_ca, None), (everybody_s_ca, "unavailable"):
        link = t.tunnel(t.secured.nodes[0], port=free_port())
        client = t.client(link.url, **environment)
        token = client("acquire", name=t.lock())["token"]
        link.close()
        expect(client("renew", name=t.lock(), token=token), error=error)
        t.secured.release({"name": t.lock(), "token": token})


@case
def if_no_node_answers_every_call_says_so_in_time_and_names_them_all(t):
    urls = [f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}", t.hole(connects=True).url]
    client, lock = t.client(",".join(urls), timeout=3), t.lock()
    calls = {
        "acquire": {},
        "lock": {"wait": 1},
        "renew": {"token": "0" * 32},
        "release": {"token": "0" * 32},
        "get": {},
        "break": {"fence": 1, "reason": "gone"},
    }
    for op, more in calls.items():
        begun = time.monotonic()
        seen = client(op, name=lock, **more)
        expect(seen, error="unavailable", message=containing(*(url.removeprefix("http://") for url in urls)))
        expect({"seconds": time.monotonic() - begun}, seconds=between(0, 20))
