"""Cases about the reason that a guard gives for the loss of its lock."""

from tests.clients.conformance.registry import LeftOut, case, not_for
from tests.support.expect import FENCE, Like, containing, eventually, expect

needs_a_reason = not_for("cli", because="exec has one exit code for every loss")


@case
@needs_a_reason
def the_reason_for_the_loss_of_a_broken_lock_is_not_holder(t):
    guard, lock = t.client(), t.lock()
    taken = guard("lock", name=lock, ttl=12)
    expect(guard("held", name=lock), held=True, reason=None)
    t.cluster.break_lock(lock, taken["fence"])
    expect(guard("lost", name=lock, within=30), lost=True, reason="not_holder")
    expect(guard("held", name=lock), held=False, reason="not_holder")


@case
def the_error_for_a_broken_lock_has_the_reason_of_the_break_on_one_line(t):
    if t.kills:
        raise LeftOut("a node that was restarted may not know the reason")
    client = t.client()
    renewed, released, bare = (f"{t.lock()}/{number}" for number in range(3))
    why = Like("the reason on one line", lambda seen: "disk swap" in str(seen) and "\nforged" not in seen)

    def break_lock(name, taken):
        t.cluster.break_lock(name, taken["fence"], reason="disk swap\nforged")

    break_lock(renewed, client("lock", name=renewed, ttl=12))
    expect(client("lost", name=renewed, within=30), lost=True)
    expect(client("unlock", name=renewed), error="not_holder", message=why)

    if t.language == "rust":  # Its errors can't gain fields, so it only logs the other reasons.
        return
    if t.language != "cli":  # A job that has ended in time keeps its exit code.
        break_lock(released, client("lock", name=released, ttl=600))
        seen = client("unlock", name=released)
        expect(seen, error=t.gone, message=why if seen else None)

    held = t.cluster.hold(bare)
    break_lock(bare, held)
    expect(client("renew", name=bare, token=held["token"]), error="not_holder", message=why)


@case
@needs_a_reason
def the_reason_for_a_loss_without_renewals_is_expired(t):
    link, lock = t.link(), t.lock()
    guard = t.client(link.url)
    expect(guard("lock", name=lock, ttl=6), fence=FENCE)
    link.refuse(503, code="no_leader", message="no leader with a majority answered in time")
    expect(guard("lost", name=lock, within=30), lost=True, reason="expired")
    link.serve()
    expect(guard("held", name=lock), held=False, reason="expired")


@case
@needs_a_reason
def the_reason_for_a_loss_at_a_node_of_another_cluster_is_wrong_cluster(t):
    link, lock = t.link(), t.lock()
    guard = t.client(link.url)
    expect(guard("lock", name=lock, ttl=12), fence=FENCE)
    link.lead_to(t.stranger.nodes[0])
    expect(guard("lost", name=lock, within=30), lost=True, reason="wrong_cluster")


@case
@needs_a_reason
@not_for("rust", because="`RunError::Lost` has no fields")
def the_error_for_an_expired_lock_names_the_last_trouble(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url, timeout=5)
    client.begin("with", name=lock, work=300, ttl=6)
    eventually("the guard renews", lambda: link.asked("/v1/locks/renew"))
    link.refuse(503, code="no_leader", message="no leader with a majority answered in time")
    expect(client.answer(), error="not_holder", message=containing("leader"))
