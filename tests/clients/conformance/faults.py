"""What each client must do when nodes die or hang. Each case has a cluster of its own."""

from tests.clients.conformance.registry import disturbing_case
from tests.support.expect import FENCE, TOKEN, above, expect


def leader_first(cluster, leader):
    return ",".join([leader.url, *(node.url for node in cluster.nodes if node is not leader)])


@disturbing_case
def a_guard_keeps_its_lock_when_the_leader_is_killed_and_others_go_on(t):
    guard, other, lock = t.client(), t.client(), t.lock()
    taken = guard("lock", name=lock, ttl=8)
    expect(taken, fence=FENCE)
    leader = t.cluster.leader()
    leader.kill()
    expect(other("acquire", name=f"{lock}/another"), token=TOKEN)
    expect(other("acquire", name=lock, wait=10), error="held", fences=[taken["fence"]])
    expect(guard("held", name=lock), held=True)
    expect(guard("unlock", name=lock))


@disturbing_case
def a_wait_goes_on_at_another_node_when_its_node_hangs(t):
    lock, leader = t.lock(), t.cluster.leader()
    client = t.client(leader_first(t.cluster, leader))
    held = t.cluster.hold(lock)
    client.begin("lock", name=lock, wait=100)
    t.cluster.until_waiting(lock, 1)
    leader.stop()
    t.cluster.release(held)
    expect(client.answer(within=40), fence=above(held["fence"]))
    leader.go_on()
    expect(client("unlock", name=lock))
    t.cluster.until_free(lock)


@disturbing_case
def calls_go_on_at_another_node_when_the_first_one_hangs(t):
    lock, leader = t.lock(), t.cluster.leader()
    knows_it, new = [t.client(leader_first(t.cluster, leader)) for _ in range(2)]
    token = knows_it("acquire", name=lock)["token"]
    leader.stop()
    expect(new("acquire", name=f"{lock}/another"), token=TOKEN)
    expect(knows_it("renew", name=lock, token=token))
    expect(knows_it("release", name=lock, token=token))


@disturbing_case
def a_lock_outlives_all_nodes_and_their_absence_is_no_refusal(t):
    client, lock = t.client(timeout=2), t.lock()
    token = client("acquire", name=lock, ttl=600)["token"]
    for node in t.cluster.nodes:
        node.kill()
    expect(client("renew", name=lock, token=token), error="unavailable")
    expect(client("acquire", name=lock), error="unavailable")
    t.cluster.heal()
    expect(client("acquire", name=lock), error="held")
    expect(client("release", name=lock, token=token))
