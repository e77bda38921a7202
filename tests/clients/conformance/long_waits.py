"""Cases about waits of over a minute."""

from tests.clients.conformance.registry import case
from tests.support.cluster import Waiter
from tests.support.expect import above, expect


@case
def a_wait_for_several_locks_lets_the_holder_of_one_pass_it_on_another_after_a_minute(t):
    one, other = f"{t.lock()}/1", f"{t.lock()}/2"
    held, clients = t.cluster.hold(one), [t.client(), t.client()]
    # Two waiters, which don't ask again at the same moment.
    for number, client in enumerate(clients, 1):
        client.begin("with", name=one, also=[other], wait=300, work=0)
        t.cluster.until_place_is_safe(other, number)
    passed = Waiter(t.cluster, other)
    passed.join(120)
    expect(passed.grant(), fence=above(held["fence"]))
    t.cluster.release(passed.grant())
    t.cluster.release(held)
    for client in clients:
        expect(client.answer(), fence=above(passed.grant()["fence"]))
