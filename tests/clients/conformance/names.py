"""Cases about host names. The client runs in a mount namespace, with its own hosts file or name server."""

import random
import re
import subprocess
from contextlib import contextmanager
from urllib.parse import urlsplit

from tests.clients.conformance.registry import case, not_for
from tests.clients.conformance.watch import expect_state, needs_a_driver
from tests.support.commands import inherited_variables
from tests.support.expect import FENCE, TOKEN, expect
from tests.support.link import Hole, Tunnel
from tests.support.name_server import NameServer
from tests.support.ports import free_port
from tests.support.tools import Missing

# A resolver sorts these by how much they have in common with 127.0.0.1, so their order stays.
ADDRESSES = "127.0.0.2", "127.0.0.4", "127.0.0.8", "127.0.0.16"


class Disguise(Tunnel):
    """A tunnel that hides the name, which a node on loopback would refuse, and the leader's address."""

    def changed(self, data):
        return re.sub(rb"\w*locks\.test", b"localhost", data).replace(b"lockstead-leader:", b"x-hidden-address:")


def replace_file(t, path, text):
    """The clients of this case see this text there."""
    script = f'mount --bind "$0" {path} && exec "$@"'
    wrapper = "unshare", "--mount", "sh", "-c", script, t.file("replacement", text.encode())
    if subprocess.run([*wrapper, "true"], env=inherited_variables(), check=False, capture_output=True).returncode:
        raise Missing(f"this user can't mount a file at {path}")
    t.command = [*wrapper, *t.command]


@contextmanager
def own_name_server(t):
    """Its port is fixed, so each gets another address of loopback."""
    address = f"127.53.{random.randrange(256)}.{random.randrange(1, 255)}"
    replace_file(t, "/etc/resolv.conf", f"nameserver {address}\nsearch .\noptions timeout:3 attempts:1\n")
    with NameServer(address) as server:
        yield server


def check_the_last_address_is_reached(t, *before):
    """Each address before the node's "drops" packets or "refuses" connections."""
    addresses = ADDRESSES[: len(before) + 1]
    port = urlsplit(t.open(Disguise, t.cluster.nodes[0], addresses[-1]).url).port
    for address, fault in zip(addresses, before, strict=False):
        if fault == "drops":
            t.open(Hole, connects=False, listens_at=(address, port))
    replace_file(t, "/etc/hosts", "".join(f"{address} locks.test\n" for address in addresses))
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


@case
@needs_a_driver
@not_for("php", because="PHP can't look a name up in the background")
def a_guard_fails_over_to_a_node_that_it_has_never_used_while_dns_is_silent(t):
    tunnels = {name: t.open(Disguise, t.cluster.nodes[0], port=free_port()) for name in ("alocks.test", "blocks.test")}
    with own_name_server(t) as server:
        server.addresses = dict.fromkeys(tunnels, "127.0.0.1")
        client = t.client(",".join(tunnel.url.replace("127.0.0.1", name) for name, tunnel in tunnels.items()))
        expect(client("lock", name=t.lock(), ttl=12), fence=FENCE)
        expect(client("lost", name=t.lock(), within=2), lost=False)
        server.is_down = True
        tunnels["alocks.test"].close()
        expect(client("lost", name=t.lock(), within=13), lost=False)
        expect(client("unlock", name=t.lock()))
        client.end()


@case
@needs_a_driver
@not_for("php", because="curl keeps an address for a minute")
def a_name_that_has_moved_is_found_at_its_new_address(t):
    old = t.open(Disguise, t.cluster.nodes[0], ADDRESSES[0])
    port = urlsplit(old.url).port
    t.open(Disguise, t.cluster.nodes[0], ADDRESSES[1], port=port)
    with own_name_server(t) as server:
        server.addresses["locks.test"] = ADDRESSES[0]
        client = t.client(f"http://locks.test:{port}")
        expect(client("lock", name=t.lock()), fence=FENCE)
        server.addresses["locks.test"] = ADDRESSES[1]
        old.close()
        expect(client("unlock", name=t.lock()))
        t.cluster.until_free(t.lock())
