"""Cases about the reason that a guard gives for the loss of its lock."""

from expect import FENCE, containing, eventually, expect
from registry import case, not_for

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
