"""Cases about the header `lockstead-holds`, in which a waiting acquire says what its caller holds.

They need no operations but those of `owners.py`. `with` and `nest` must use the client's blocks, and `with` takes
"background" too.
"""

from tests.clients.conformance.hosts import CROWD, WAITERS_MAX, queue_length, with_a_crowd
from tests.clients.conformance.overload import BURSTING, needs_many_callers
from tests.clients.conformance.owners import MINE, needs_two_calls_at_once, note_the_next_grant
from tests.clients.conformance.registry import case, needs_a_lasting_client, not_for
from tests.clients.conformance.setting import Setting
from tests.support.driver import Driver
from tests.support.expect import between, eventually, expect, one_of
from tests.support.link import Link

FENCES_MAX = 32
SHARED = {"shared": True}

needs_blocks = not_for("java", because="its only block is reentrantLock, which its own tests cover")
# Work that a block starts inherits its context, even if the block doesn't wait for that work.
GUESS_THEIR_BLOCKS = "go", "node"


def list_of_a_call(t: Setting, link: Link, client: Driver, held: dict, op: str, **request: object) -> dict[str, str]:
    """The sorted header of a call that waits for `held`. For a free lock, not every client sends a wait."""
    earlier = len(link.requests)
    client.begin(op, **request)
    waits = eventually("it waits", lambda: [each for each in link.requests[earlier:] if each.fields.get("wait_ms")])
    t.cluster.release(held)
    expect(client.answer())
    return {"holds": ",".join(sorted(waits[0].headers.get("lockstead-holds", "?").split(",")))}


def list_of_a_wait(t: Setting, link: Link, client: Driver) -> dict[str, str]:
    held = t.cluster.hold(f"{t.lock()}/other")
    return list_of_a_call(t, link, client, held, "with", name=held["name"], wait=30, work=0)


@case
@needs_a_lasting_client
@needs_blocks
def a_waiter_states_the_hold_of_its_block_until_that_ends(t: Setting) -> None:
    link = t.link()
    client = t.client(link.url)
    grants = note_the_next_grant(link)
    held = t.cluster.hold(f"{t.lock()}/other")
    inner = SHARED | {"also": [held["name"]], "wait": 30}
    stated = list_of_a_call(t, link, client, held, "nest", name=t.lock(), outer=SHARED, inner=inner)
    mark = "?" if t.language in GUESS_THEIR_BLOCKS else ""
    expect(stated, holds=f"{grants[0]['fence']}{mark}")
    expect(list_of_a_wait(t, link, client), holds="none")


@case
@needs_a_lasting_client
@needs_two_calls_at_once
@needs_blocks
def a_waiter_does_not_state_the_block_of_another_caller(t: Setting) -> None:
    link = t.link()
    client = t.client(link.url)
    expect(client("with", name=t.lock(), ttl=8, work=600, background=True))
    eventually("the block has begun", lambda: any(request.renewed for request in link.requests))
    expect(list_of_a_wait(t, link, client), holds="none")
    t.kill(client)


@case
@needs_a_lasting_client
def a_waiter_only_guesses_that_it_has_a_guard_outside_a_block(t: Setting) -> None:
    link = t.link()
    client = t.client(link.url)
    fence = client("lock", name=t.lock())["fence"]
    # Not every language can tell which thread or task has taken a guard.
    expect(list_of_a_wait(t, link, client), holds=one_of(f"{fence}?", "?"))
    expect(client("unlock", name=t.lock()))
    expect(list_of_a_wait(t, link, client), holds="none")


@case
@needs_a_lasting_client
@needs_two_calls_at_once
def a_waiter_may_have_been_handed_the_guard_of_another_caller(t: Setting) -> None:
    link = t.link()
    client = t.client(link.url)
    expect(client("lock", name=t.lock(), second=True, background=True))
    expect(client("join"))
    expect(list_of_a_wait(t, link, client), holds="?")


@case
@needs_a_lasting_client
def a_waiter_may_have_any_bare_token_of_its_process(t: Setting) -> None:
    link = t.link()
    client = t.client(link.url)
    expect(client("acquire", name=t.lock()))
    expect(list_of_a_wait(t, link, client), holds="?")


@case
@needs_a_lasting_client
def a_waiter_states_the_holds_of_the_execs_around_it(t: Setting) -> None:
    link = t.link()
    client = t.client(link.url, LOCKSTEAD_EXEC="7:900017 8:0 9 10:x 11:-3 12:900042")
    expect(list_of_a_wait(t, link, client), holds="900017,900042")


@case
@needs_a_lasting_client
def a_waiter_with_too_many_holds_leaves_out_guesses_first(t: Setting) -> None:
    link = t.link()
    fences = [str(900_000 + number) for number in range(FENCES_MAX)]
    client = t.client(link.url, LOCKSTEAD_EXEC=" ".join(f"7:{fence}" for fence in fences))
    expect(client("lock", name=t.lock()))
    facts = ",".join(fences)
    expect(list_of_a_wait(t, link, client), holds=one_of(facts, f"{facts},?"))


@case
@needs_many_callers
@with_a_crowd
def a_full_line_lets_one_waiter_pass_for_each_list_of_holds(t: Setting) -> None:
    client = t.client(timeout=60, LOCKSTEAD_EXEC="7:900017")
    lock = f"{t.lock()}/0"
    expect(client("lock", name=lock, **MINE))
    with BURSTING:
        client("burst", prefix=f"{t.lock()}/", count=CROWD, locks=1, wait=300, background=True)
        eventually("the crowd waits", lambda: queue_length(t, lock) >= WAITERS_MAX, within=60)
        eventually("some time has passed", lambda: t.cluster.get(lock)["queue"][-1]["waiting_ms"] > 2_000)
        of_the_crowd = queue_length(t, lock)
        expect({"at_the_node": of_the_crowd}, at_the_node=between(WAITERS_MAX, WAITERS_MAX + 1))
        client.begin("nest", name=lock, outer=MINE, inner={"wait": 300})
        eventually("the caller in a block waits at the node", lambda: queue_length(t, lock) > of_the_crowd)
        t.kill(client)
