"""Cases about locks that nobody would own: copies of an acquire without an answer, and guards whose release fails."""

import json
import threading
import time

from tests.clients.conformance.answers import ACQUIRE, CANCEL, RELEASE, RENEW
from tests.clients.conformance.jobs import YEARLY
from tests.clients.conformance.owners import needs_guards_with_an_owner, note_the_next_grant
from tests.clients.conformance.registry import case, needs_a_lasting_client, needs_background_renewals
from tests.support.expect import FENCE, eventually, expect

# Longer than any case, so a lock that becomes free was given back.
LONG = 600
NO_LEADER = {"code": "no_leader", "message": "no leader with a majority answered in time"}


def keep_the_first_acquire(link):
    """Returns a function that passes it on, once a cancel has passed, and gives that cancel and the node's answer."""
    kept, first = [], threading.Lock()

    def rule(request):
        if request.path == ACQUIRE and first.acquire(blocking=False):
            kept.append(request)
            return request.never_answer()
        return link.forward(request, is_deaf=request.path == CANCEL)

    def pass_on():
        cancels = eventually("a cancel has passed", lambda: [each for each in link.asked(CANCEL) if each.is_answered])
        return cancels[0].fields, json.loads(link.forward(kept[0], is_deaf=True).body)

    link.rule = rule
    return pass_on


def expect_cancelled(t, answer):
    if not t.kills:  # The next leader knows of no cancel.
        expect(answer.get("error", answer), code="cancelled")


@case
def a_late_copy_of_an_acquire_does_not_take_a_released_lock_again(t):
    # In Rust and on the command line only `acquire_as` takes an owner.
    for number, owner in enumerate([{}] if t.language in ("rust", "cli") else [{}, {"owner": "me"}]):
        link, lock = t.link(), f"{t.lock()}/{number}"
        pass_on = keep_the_first_acquire(link)
        fence = t.client(link.url)("with", name=lock, work=0, ttl=LONG, **owner)["fence"]
        cancel, answer = pass_on()
        expect(cancel, name=lock, except_fence=fence)
        expect_cancelled(t, answer)


@case
def a_cancel_after_a_success_leaves_the_lock_to_its_holder(t):
    link, lock = t.link(), t.lock()
    pass_on, client = keep_the_first_acquire(link), t.client(link.url)
    taken = client("acquire", name=lock, also=[f"{lock}/2"], ttl=LONG)
    cancel, _ = pass_on()
    expect(t.cluster.get(lock), fences=[cancel["except_fence"]])
    expect(client("release", name=lock, token=taken["token"]))


@case
def a_late_copy_of_a_refused_acquire_does_not_take_the_lock(t):
    link, lock = t.link(), t.lock()
    pass_on, held = keep_the_first_acquire(link), t.cluster.hold(lock)
    expect(t.client(link.url)("acquire", name=lock, ttl=LONG), error="held")
    t.cluster.release(held)
    cancel, answer = pass_on()
    expect(cancel, except_fence=None)
    expect_cancelled(t, answer)


def lose_all_grants(link, others=None):
    """Acquires take effect, but a proxy gives up on them. Returns an event that says that one was granted."""
    is_granted = threading.Event()

    def rule(request):
        if request.path != ACQUIRE:
            return others if others and request.method == "POST" else link.forward(request, is_deaf=True)
        if link.forward(request, is_deaf=True).status == 200:
            is_granted.set()
        return link.error(503, code="outcome_unknown", message="the leader did not answer")

    link.rule = rule
    return is_granted


@case
def an_acquire_that_fails_gives_back_a_grant_that_it_has_not_seen(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url, timeout=2)
    first, second = f"{lock}/1", f"{lock}/2"
    for terms in {}, {"also": [second]}, {"any_of": [first, second]}, YEARLY:
        is_granted = lose_all_grants(link)
        expect(client("with", name=first, work=0, ttl=LONG, **terms), error="unavailable")
        eventually("a copy is granted", is_granted.is_set)
        t.cluster.until_free(first)
    expect(t.cluster.job(first), last_failure=None, last_success=None)


@case
def an_acquire_with_an_owner_that_fails_leaves_its_grant_to_that_owner(t):
    link, lock = t.link(), t.lock()
    client, is_granted = t.client(link.url, timeout=2), lose_all_grants(link)
    expect(
        client("lock" if t.language == "rust" else "acquire_as", name=lock, owner="me", ttl=LONG), error="unavailable"
    )
    eventually("a copy is granted", is_granted.is_set)
    expect(client("get", name=lock), fences=[FENCE])
    expect({"releases": len(link.asked(RELEASE))}, releases=0)


def after_the_outage(t, link, client):
    """Ends an outage that has lasted longer than a call. PHP has no background, and catches up in its next acquire."""
    link.requests.clear()
    if t.language != "php":
        later = time.monotonic() + 4
        eventually("the client goes on", lambda: link.requests.clear() if time.monotonic() < later else link.requests)
    link.serve()
    expect(client("with", name=f"{t.lock()}/next", work=0), fence=FENCE)


@case
@needs_a_lasting_client
def a_cancel_is_repeated_until_an_outage_is_over(t):
    link, lock = t.link(), t.lock()
    client, is_granted = t.client(link.url, timeout=2), lose_all_grants(link, link.error(503, **NO_LEADER))
    expect(client("lock", name=lock, ttl=LONG), error="unavailable")
    eventually("a copy is granted", is_granted.is_set)
    after_the_outage(t, link, client)
    t.cluster.until_free(lock)


@case
@needs_a_lasting_client
def work_whose_release_fails_is_a_success_and_its_lock_is_released_after_the_outage(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url, timeout=2)
    link.at_the_next_acquire(lambda: link.refuse(503, **NO_LEADER))
    expect(client("with", name=lock, work=0, ttl=LONG), fence=FENCE)
    after_the_outage(t, link, client)
    t.cluster.until_free(lock)


@case
def a_release_that_is_never_answered_does_not_keep_a_program_from_ending(t):
    link = t.link()
    client = t.client(link.url, timeout=2)
    link.at_the_next_acquire(lambda: setattr(link, "rule", lambda request: request.never_answer()))
    expect(client("with", name=t.lock(), work=0, ttl=LONG), fence=FENCE)
    client.end()


def lose(t, **options):
    """A guard that has expired for its client. The cluster still counts it, as it does after an outage."""
    link, lock = t.link(), t.lock()
    client, grants = t.client(link.url, timeout=2), note_the_next_grant(link)
    fence = client("lock", name=lock, ttl=5, **options)["fence"]
    link.refuse(503, **NO_LEADER)
    expect(t.cluster.ask(RENEW, {"name": lock, "token": grants[0]["token"], "ttl_ms": LONG * 1_000}), fence=fence)
    expect(client("lost", name=lock, within=30), lost=True, reason="expired")
    return link, client, fence


def expect_no_release(t, link, client, fence):
    link.serve()
    expect(client("with", name=f"{t.lock()}/next", work=1.5), fence=FENCE)
    expect(t.cluster.get(t.lock()), fences=[fence])


@case
@needs_a_lasting_client
def a_lost_guard_is_released_after_the_outage_but_not_before_it_is_ended(t):
    link, client, fence = lose(t)
    expect_no_release(t, link, client, fence)
    link.refuse(503, **NO_LEADER)
    expect(client("unlock", name=t.lock()), error="not_holder")
    after_the_outage(t, link, client)
    t.cluster.until_free(t.lock())


@case
@needs_a_lasting_client
def a_lost_run_that_is_released_after_the_outage_has_failed(t):
    link, client, fence = lose(t, **YEARLY)
    expect(client("unlock", name=t.lock(), result="done"), error="not_holder")
    after_the_outage(t, link, client)
    t.cluster.until_free(t.lock())
    expect(client("job", name=t.lock()), success_fence=None, failure_fence=fence)


@case
@needs_guards_with_an_owner
def a_lost_guard_does_not_release_what_its_owner_may_have_again(t):
    link, client, fence = lose(t, owner="me")
    link.serve()
    expect(client("unlock", name=t.lock()), error="not_holder")
    expect_no_release(t, link, client, fence)


@case
@needs_a_lasting_client
def a_lost_guard_does_not_skip_its_delay(t):
    link, client, fence = lose(t, delay=30)
    link.serve()
    expect(client("unlock", name=t.lock()), error="not_holder")
    expect_no_release(t, link, client, fence)


@case
def work_that_is_cut_short_by_failing_renewals_does_not_skip_its_delay(t):
    link, lock = t.link(), t.lock()
    link.rule = lambda request: link.error(503, **NO_LEADER) if request.renewed else link.forward(request)
    expect(t.client(link.url)("with", name=lock, work=300, ttl=4, delay=60), error="not_holder")
    expect(t.cluster.get(lock), fences=[FENCE])


@case
@needs_a_lasting_client
def a_lock_that_may_have_been_kept_is_not_released(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url, timeout=2)
    fence = client("lock", name=lock, ttl=5)["fence"]

    def lose_the_answers(request):
        link.forward(request, is_deaf=True)

    link.rule = lose_the_answers
    expect({"has_failed": "error" in client("unlock", name=lock, keep=LONG)}, has_failed=True)
    expect_no_release(t, link, client, fence)


@case
@needs_guards_with_an_owner
@needs_background_renewals
def a_guard_renews_by_its_own_ttl_and_not_by_that_of_a_guard_that_has_ended(t):
    link = t.link()
    client = t.client(link.url)
    for number, ttls in enumerate([(4, 8), (8, 4)]):
        lock = f"{t.lock()}/{number}"
        for ttl in ttls:
            expect(client("lock", name=lock, guard=str(ttl), owner="me", ttl=ttl), fence=FENCE)
        expect(client("unlock", name=lock, guard="8"))
        link.requests.clear()
        renewals = eventually("two renewals", lambda: link.asked(RENEW)[1:], within=30)
        expect(renewals[0].fields, name=lock, ttl_ms=4_000)
        expect(client("unlock", name=lock, guard="4"))


@case
def a_guard_keeps_its_lock_when_the_cluster_lowers_its_longest_ttl(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url)
    expect(client("lock", name=lock, ttl=8), fence=FENCE)
    too_long = link.error(400, code="invalid_ttl", field="ttl_ms", message="ttl_ms must be from 100 to 5000")
    link.rule = lambda request: too_long if request.fields.get("ttl_ms") else link.forward(request)
    expect(client("lost", name=lock, within=9), lost=False)
