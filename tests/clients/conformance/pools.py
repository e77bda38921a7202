"""Cases about pools: any one lock of a list.

`lock`, `with`, `cancel` and the options of `nest` accept the key `any_of`. `name` is then only the key of the guard in the
driver, and "names" in the answer is the one lock that was granted. `acquire` accepts it where a token comes with a name.
"""

import re
import threading

from tests.clients.conformance.answers import ACQUIRE
from tests.clients.conformance.owners import WARNING
from tests.clients.conformance.polls import TRY_BEFORE_THEY_WAIT
from tests.clients.conformance.registry import case, not_for
from tests.clients.conformance.slow import withhold_answers_to_acquires
from tests.clients.conformance.terms import expect_refusals, having
from tests.support.cluster import Waiter
from tests.support.expect import FENCE, TOKEN, above, containing, expect


def pool_of(t, size):
    """The order of preference is not that of the alphabet."""
    return [f"{t.lock()}/{number}" for number in reversed(range(size))]


def expect_unused(t, names):
    for name in names:
        expect(t.cluster.get(name) | {"name": name}, fences=[], waiters=0)


@case
def pools_give_the_first_lock_of_the_list_that_is_free(t):
    client = t.client()
    first, in_repair, last = pool = pool_of(t, 3)
    t.cluster.hold(in_repair)
    taken = client("lock", name="one", any_of=pool)
    expect(taken, fence=FENCE, names=[first])
    expect(client("with", name="two", any_of=pool, work=0), fence=above(taken["fence"]), names=[last])
    expect_unused(t, [last])
    expect(client("lock", name="two", any_of=[last]), names=[last])
    for wait in 0, 0.2:
        refused = client("lock", name="three", any_of=pool, wait=wait)
        expect(refused, error="held", name=first, fences=[taken["fence"]])
        if t.language != "rust":  # Its error describes only the lock.
            expect(refused, error="held", message=containing("of the pool"))
    expect(client("unlock", name="two"))
    expect(t.cluster.get(first), fences=[taken["fence"]], waiters=0)
    expect_unused(t, [last])


@case
def pools_give_a_waiter_whichever_lock_is_free_first_and_it_is_renewed_and_released_by_that_name(t):
    client, pool = t.client(), pool_of(t, 3)
    held = [t.cluster.hold(name) for name in pool]
    client.begin("lock", name="guard", any_of=pool, ttl=4, wait=400)
    for name in pool:
        t.cluster.until_waiting(name, 1)
    t.cluster.release(held[1])
    taken = client.answer()
    expect(taken, fence=above(held[2]["fence"]), names=[pool[1]])
    expect(client("lost", name="guard", within=4.5), lost=False)
    for name, holder in zip(pool, [held[0], taken, held[2]], strict=True):
        expect(t.cluster.get(name), fences=[holder["fence"]], waiters=0)
    expect(client("unlock", name="guard"))
    expect_unused(t, [pool[1]])


@case
def pools_sets_and_single_locks_are_served_in_turn(t):
    client = t.client()
    first, second = pool = pool_of(t, 2)
    both = client("acquire", name=first, also=[second])
    earlier = Waiter(t.cluster, first)
    t.cluster.until_waiting(first, 1)
    client.begin("lock", name="guard", any_of=pool, wait=100)
    t.cluster.until_waiting(second, 1)
    later = Waiter(t.cluster, second, releases=True)
    t.cluster.until_waiting(second, 2)
    t.cluster.release({"name": first, "token": both["token"]})
    taken = client.answer()
    expect(taken, names=[second])
    expect(t.cluster.get(first), fences=[earlier.grant()["fence"]], waiters=0)
    expect(t.cluster.get(second), fences=[taken["fence"]], waiters=1)
    expect(client("unlock", name="guard"))
    expect(later.grant(), fence=above(taken["fence"]))


@case
def pools_apply_a_limit_to_each_lock(t):
    client = t.client()
    first, second = pool = pool_of(t, 2)
    for guard, permits, name in ("a", 2, first), ("b", 2, second), ("c", 1, first):
        expect(client("lock", name=guard, any_of=pool, limit=3, permits=permits), names=[name])
    expect(client("with", name="d", any_of=pool, work=0, limit=3, permits=2), error="held", name=first)
    expect(client("with", name="d", any_of=pool, work=0, shared=True), names=[second])
    expect(t.cluster.get(second), holders=[having(names=[second], permits=2, limit=3)])


@case
def pools_give_the_same_lock_again_and_no_second_one_if_the_answer_is_lost(t):
    first, second, third = pool = pool_of(t, 3)
    held, granted, once = t.cluster.hold(first), [], threading.Lock()

    def free_a_better_lock(*_):
        granted.extend(t.cluster.get(second)["fences"])
        t.cluster.release(held)

    links = [t.link(node) for node in t.cluster.nodes]
    for link in links:
        link.spoil_answer_to(ACQUIRE, free_a_better_lock, once)
    client = t.client(",".join(link.url for link in links))
    taken = client("lock", name="guard", any_of=pool, wait=60)
    if not t.kills:  # Else the lost answer may have been no grant.
        expect(taken | {"lost": granted}, names=[second], lost=[taken["fence"]])
        expect_unused(t, [first, third])
    expect(client("unlock", name="guard"))
    expect_unused(t, pool)


@case
def pools_get_a_lock_back_whose_grant_is_over_when_it_arrives(t):
    first, second, third = pool = pool_of(t, 3)
    t.cluster.hold(first)

    def use_up(_, response):
        response.body = re.sub(rb'"expires_in_ms":\d+', b'"expires_in_ms":1', response.body)
        return response

    link = t.link()
    link.spoil_answer_to(ACQUIRE, use_up)
    taken = t.client(link.url)("lock", name="guard", any_of=pool)
    t.must_have_lost_an_answer(link)
    expect(taken, fence=FENCE)
    # The next request may overtake the release.
    t.cluster.until_free(third if taken["names"] == [second] else second)


@case
def pools_are_left_as_they_were_by_a_cancelled_wait(t):
    client, pool = t.client(), pool_of(t, 2)
    held = [t.cluster.hold(name) for name in pool]
    expect(client("cancel", name="guard", any_of=pool, wait=100, after=1), cancelled=True)
    for name, holder in zip(pool, held, strict=True):
        t.cluster.until_waiting(name, 0)
        t.cluster.release(holder)
    for name in pool:
        t.cluster.until_free(name)


@case
def pools_get_a_lock_back_whose_answer_has_not_come_when_the_call_is_cancelled(t):
    first, second = pool = pool_of(t, 2)
    t.cluster.hold(first)
    link = t.link()
    withheld = withhold_answers_to_acquires(link)
    expect(t.client(link.url)("cancel", name="guard", any_of=pool, wait=100, after=2), cancelled=True)
    if not t.kills:
        # A request without a wait is followed by a copy after a second.
        copies = above(0) if t.language in TRY_BEFORE_THEY_WAIT else 1
        expect({"statuses": sorted(set(withheld)), "copies": len(withheld)}, statuses=[200], copies=copies)
    t.cluster.until_free(second)


@case
@not_for("node", "php", "python", "asyncio", "ruby", because="a bare token comes without a name")
def pools_give_a_bare_token_with_the_name_of_its_lock(t):
    client = t.client()
    first, second = pool = pool_of(t, 2)
    t.cluster.hold(first)
    taken = client("acquire", name="token", any_of=pool)
    expect(taken, token=TOKEN, names=[second])
    expect(client("release", name=second, token=taken["token"]))
    expect_unused(t, [second])


@case
@not_for("cli", because="the command line's own tests cover a nested exec")
@not_for("rust", because="its driver nests with `run`, which takes no pool")
def pools_warn_only_a_program_that_fills_every_lock_that_it_waits_for(t):
    client = t.client()
    first, second = pool = pool_of(t, 2)
    held = t.cluster.hold(first)
    for inner in {"any_of": pool}, {}:
        expect(client("nest", name=first, outer={"any_of": pool}, inner=inner | {"wait": 0.2}), error="held")
    expect({"is_warned": WARNING in client.said()}, is_warned=False)
    expect(client("nest", name=second, outer={"any_of": pool}, inner={"wait": 0.2}), error="held")
    expect({"said": client.said()}, said=containing(WARNING, second))
    t.cluster.release(held)
    client = t.client()
    expect(client("nest", name=first, outer={"also": [second]}, inner={"any_of": pool, "wait": 0.2}), error="held")
    expect({"said": client.said()}, said=containing(WARNING))


@case
def pools_that_are_wrong_are_refused_and_hold_nothing(t):
    lock = t.lock()
    pool = [lock, f"{lock}/2"]
    wrong_terms = [
        ({"any_of": [lock, lock]}, "twice" if t.language == "cli" else "different"),
        ({"any_of": [lock, *pool_of(t, 64)]}, "64"),
        ({"any_of": []}, "empty" if t.language == "cli" else "at least one"),
        ({"any_of": pool, "also": [f"{lock}/3"]}, "also"),
        ({"any_of": pool, "schedule": "@daily", "zone": "UTC"}, "schedule"),
        ({"any_of": pool, "keep": 600}, "unlessdone" if t.language == "go" else "keep"),
    ]
    if t.language != "rust":  # Its driver makes a request id of the owner.
        wrong_terms.append(({"any_of": pool, "owner": "me"}, "owner"))
    if t.language not in ("go", "java", "rust", "cli"):  # These can only be given a list.
        wrong_terms.append(({"any_of": lock}, "must be"))
    expect_refusals(t, wrong_terms)
