"""Cases about a host name with several addresses. The client runs in a mount namespace, with its own hosts file."""

import subprocess
from urllib.parse import urlsplit

from tests.clients.conformance.registry import case
from tests.clients.conformance.watch import expect_state, needs_a_driver
from tests.support.expect import FENCE, TOKEN, expect
from tests.support.link import Hole, Tunnel
from tests.support.tools import Missing

# A resolver sorts these by how much they have in common with 127.0.0.1, so their order stays.
ADDRESSES = "127.0.0.2", "127.0.0.4", "127.0.0.8", "127.0.0.16"
WITH_HOSTS = "unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"'


class Disguise(Tunnel):
    """A tunnel that hides the name, which a node on loopback would refuse, and the leader's address."""

    def changed(self, data):
        return data.replace(b"locks.test", b"localhost").replace(b"lockstead-leader:", b"x-hidden-address:")


def check_the_last_address_is_reached(t, *before):
    """Each address before the node's "drops" packets or "refuses" connections."""
    addresses = ADDRESSES[: len(before) + 1]
    port = urlsplit(t.open(Disguise, t.cluster.nodes[0], addresses[-1]).url).port
    for address, fault in zip(addresses, before, strict=False):
        if fault == "drops":
            t.open(Hole, connects=False, listens_at=(address, port))
    hosts = t.file("hosts", "".join(f"{address} locks.test\n" for address in addresses).encode())
    if subprocess.run([*WITH_HOSTS, hosts, "true"], check=False, capture_output=True).returncode:
        raise Missing("this user can't mount a hosts file")
    t.command = [*WITH_HOSTS, hosts, *t.command]
    client, lock = t.client(f"http://locks.test:{port}", RESOLV_MULTI="on"), t.lock()
    expect(client("acquire", name=f"{lock}/free"), token=TOKEN)

    # A watch and a wait each need a new connection.
    held = t.cluster.hold(lock)
    expect(client("watch", name=lock))
    expect_state(client, held)
    client.begin("lock", name=lock, wait=60)
    t.cluster.until_waiting(lock, 1)
    t.cluster.release(held)
    expect(client.answer(), fence=FENCE)


@case
@needs_a_driver
def a_name_leads_past_an_address_that_drops_packets(t):
    check_the_last_address_is_reached(t, "drops")


@case
@needs_a_driver
def a_name_leads_past_several_dead_addresses(t):
    check_the_last_address_is_reached(t, "drops", "refuses", "drops")
