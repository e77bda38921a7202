"""Cases about a JWT in place of an API key. A platform replaces the JWT in its file while the program runs."""

import http.client
import json
import math
import secrets
import shutil
import socket
import ssl
import tempfile
import time
from collections.abc import Sequence
from contextlib import closing
from itertools import cycle
from pathlib import Path

from tests.clients.conformance.jobs import YEARLY
from tests.clients.conformance.registry import (
    case,
    disturbing_case,
    needs_a_lasting_client,
    needs_background_renewals,
    on_cluster,
)
from tests.clients.conformance.setting import Setting
from tests.clients.conformance.watch import expect_event, expect_state, needs_a_driver
from tests.support.cluster import Node
from tests.support.expect import FENCE, TOKEN, above, containing, eventually, expect
from tests.support.jwts import LEEWAY_S, TrustingCluster
from tests.support.link import Tunnel

JWT_BYTES_MAX = 8_192
POLL_S = 5
# A JWT that soon expires keeps a case short. On a busy machine it may expire before its first use, and the next is tried.
LIFETIMES_S = 2, 4, 8, 16, 32

with_an_issuer = on_cluster(TrustingCluster)


class Workload:
    """A program with a key of its own, and the file with its JWT. The first JWT has expired already."""

    def __init__(self, t):
        self.t, self.cluster, self.issuer = t, t.cluster, t.cluster.issuer
        self.name = f"w{secrets.token_hex(8)}"
        certificates = self.cluster.certificates
        certificates.new_key(self.cluster.endpoints, self.issuer.key_name(self.name), "acquire:*", "--no-secret")
        self.file = t.file("token", b"")
        self.replace_jwt(-10)

    def client(self, **key):
        """By default it has the file. Its timeout is long, because a new JVM is slow at TLS on a busy machine."""
        key = key or {"LOCKSTEAD_KEY_FILE": str(self.file)}
        return self.t.client(timeout=60, LOCKSTEAD_CA=str(self.cluster.certificates.ca), **key)

    def replace_jwt(self, lifetime_s=3_600):
        self.expires_at = math.ceil(time.time()) + lifetime_s
        self.jwt = self.issuer.jwt(self.name, exp=self.expires_at - LEEWAY_S)
        self.file.with_name("next").write_text(self.jwt)
        self.file.with_name("next").replace(self.file)

    def with_a_brief_jwt(self, client, op, **request):
        """Makes a call that leaves the client with a JWT that soon expires."""
        for lifetime_s in LIFETIMES_S:
            if time.time() >= self.expires_at:
                self.replace_jwt(lifetime_s)
            seen = client(op, **request)
            if seen.get("error") != "refused" or time.time() < self.expires_at:
                break
        return seen

    def status_at(self, node, jwt):
        """How a node answers a read with this JWT."""
        context = ssl.create_default_context(cafile=self.cluster.certificates.ca)
        with closing(http.client.HTTPSConnection(node.address, timeout=20, context=context)) as connection:
            connection.request("GET", "/v1/locks/get?name=none", headers={"authorization": f"Bearer {jwt}"})
            return connection.getresponse().status

    def until_expired(self, jwt):
        def is_refused():
            return any(self.status_at(node, jwt) == 401 for node in self.cluster.nodes)

        eventually("the JWT has expired", is_refused, within=60)

    def longest_jwt(self):
        claims = {"iss": self.issuer.settings["iss"], "aud": self.issuer.settings["audience"], "sub": self.name}
        claims |= {"exp": int(time.time()) + 3_600, "pad": ""}
        # No base64 text has 4 n + 1 characters, so the header may need padding too.
        for in_header in "", "x":
            header, payload, signature = self.issuer.key.sign(claims, pad=in_header).split(".")
            room = JWT_BYTES_MAX - len(f"{header}..{signature}")
            if room % 4 != 1:
                break
        padding = "x" * (room * 3 // 4 - len(payload) * 3 // 4)
        jwt = self.issuer.key.sign(claims | {"pad": padding}, pad=in_header)
        expect({"bytes": len(jwt)}, bytes=JWT_BYTES_MAX)
        return jwt


class Volume:
    """A pod's projected volume. Each file is a link into `..data`, which is a link to the folder of the last update."""

    def __init__(self, folder: Path, files: dict[str, str]) -> None:
        self.folder = folder
        self.data = folder / "..data"
        folder.mkdir()
        self.data.symlink_to(self.write(files))
        for name in files:
            (folder / name).symlink_to(f"..data/{name}")

    def update(self, files: dict[str, str]) -> None:
        """Takes the steps of the kubelet's AtomicWriter."""
        old = self.data.resolve()
        link = self.folder / "..data_tmp"
        link.symlink_to(self.write(files))
        link.replace(self.data)
        shutil.rmtree(old)

    def write(self, files: dict[str, str]) -> str:
        """Returns the name of a new folder with these files."""
        new = Path(tempfile.mkdtemp(prefix="..", dir=self.folder))
        for name, text in files.items():
            (new / name).write_text(text)
        return new.name


class LeaderWithoutIssuers(TrustingCluster):
    """Three nodes, whatever size is asked for. The last one lacks `--issuers-file`, and has the priority to lead."""

    def __init__(self, _size: int, binary: Path, folder: Path, options: Sequence[str] = ()) -> None:
        super().__init__(3, binary, folder, options, prepare=self.prepare)

    def prepare(self, node: Node) -> None:
        if node.id == 3:
            node.options = [word for word in node.options if word not in self.issuer.options]
            node.options.append("--leader-priority=2")


class RoundRobin(Tunnel):
    """A TCP load balancer, which gives each new connection to the next node."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self.turns = cycle(nodes)
        super().__init__(nodes[0])

    def pass_on(self, client: socket.socket) -> None:
        self.lead_to(next(self.turns))
        super().pass_on(client)

    def start_over(self, nodes: Sequence[Node]) -> None:
        """Ends all connections. The next one goes to the first of these nodes."""
        self.turns = cycle(nodes)
        self.drop_connections()


def expect_hidden(jwt, said, *words):
    # Clients write a host name in lower case.
    shown = [part for part in jwt.lower().split(".") if part[:12] in said.lower() or part[-12:] in said.lower()]
    expect({"shown": shown, "said": said}, said=containing(*words), shown=[])


def expect_a_renewal(t, client, lock):
    """Lets the client work until the cluster has got a renewal of this lock."""
    left_ms = [t.cluster.get(lock)["holders"][0]["expires_in_ms"]]

    def is_renewed():
        expect(client("lost", name=lock, within=0.2), lost=False)
        left_ms.append(t.cluster.get(lock)["holders"][0]["expires_in_ms"])
        return left_ms[-1] > left_ms[-2] + 1_000

    eventually("the lock is renewed", is_renewed, within=40)


@case
@with_an_issuer
def the_longest_jwt_takes_a_lock_as_a_key_and_from_a_file(t):
    workload = Workload(t)
    jwt = workload.longest_jwt()
    workload.file.write_bytes(f"\ufeff{jwt}\r\n".encode())
    expect(workload.client(LOCKSTEAD_KEY=jwt)("acquire", name=f"{t.lock()}/key"), token=TOKEN)
    expect(workload.client()("acquire", name=f"{t.lock()}/file"), token=TOKEN)


@case
@with_an_issuer
def an_old_and_a_new_client_read_a_volume_that_the_kubelet_has_updated(t: Setting) -> None:
    workload = Workload(t)
    files = {"token": workload.jwt, "ca.crt": t.cluster.certificates.ca.read_text()}
    volume = Volume(workload.file.with_name("volume"), files)
    tunnel = t.tunnel(t.cluster.nodes[0])
    paths = {"LOCKSTEAD_KEY_FILE": str(volume.folder / "token"), "LOCKSTEAD_CA": str(volume.folder / "ca.crt")}
    client = t.client(tunnel.url, timeout=60, **paths)
    expect(client("get", name=t.lock()), error="refused", message=containing("expired"))

    files["token"] = workload.issuer.jwt(workload.name)
    volume.update(files)
    # Some clients read the CA again for each connection.
    tunnel.drop_connections()
    expect(client("lock", name=f"{t.lock()}/old"), fence=FENCE)

    # The old client's read must not help the new one.
    volume.update(files)
    expect(client("lock", name=f"{t.lock()}/new", second=True), fence=FENCE)


@case
@with_an_issuer
def a_waiter_goes_on_with_the_new_jwt_in_its_file(t):
    workload, lock = Workload(t), t.lock()
    client, held = workload.client(), t.cluster.hold(lock)
    for lifetime_s in LIFETIMES_S:
        workload.replace_jwt(lifetime_s)
        client.begin("lock", name=lock, wait=100)
        eventually("it waits", lambda: t.cluster.get(lock)["waiters"] or time.time() > workload.expires_at, within=60)
        if time.time() < workload.expires_at - 0.5:
            break
        expect(client.answer(), error="refused")
    last_poll_ends_at = workload.expires_at + POLL_S
    workload.replace_jwt()
    eventually("no poll with the old JWT is left", lambda: time.time() > last_poll_ends_at, within=60)
    t.cluster.release(held)
    expect(client.answer(), fence=above(held["fence"]))


@case
@with_an_issuer
@needs_a_driver
def a_watch_goes_on_with_the_new_jwt_in_its_file(t):
    workload, lock = Workload(t), t.lock()
    client = workload.client()
    expect(workload.with_a_brief_jwt(client, "get", name=lock), fences=[])
    old = workload.jwt
    workload.replace_jwt()
    expect(client("watch", name=lock))
    expect_state(client)
    workload.until_expired(old)
    expect_event(client, "held", t.cluster.hold(lock))


@case
@with_an_issuer
@needs_a_lasting_client
@needs_background_renewals
def an_expired_jwt_renews_many_locks_but_takes_no_more_until_it_is_replaced(t):
    workload, prefix = Workload(t), f"{t.lock()}/"
    client = workload.client()
    for number in range(3):
        expect(workload.with_a_brief_jwt(client, "lock", name=f"{prefix}{number}", ttl=12), fence=FENCE)
    workload.until_expired(workload.jwt)
    refused = client("acquire", name=f"{prefix}more")
    expect(refused, error="refused", message=containing("expired"))
    expect_hidden(workload.jwt, refused["message"] + client.said())
    expect_a_renewal(t, client, f"{prefix}2")
    expect(client("unlock", name=f"{prefix}0"))
    expect(t.cluster.get(f"{prefix}0"), fences=[])
    workload.replace_jwt()
    expect(client("acquire", name=f"{prefix}more"), token=TOKEN)


@case
@with_an_issuer
def a_jwt_in_a_wrong_place_is_never_shown(t):
    jwt = t.cluster.issuer.jwt("misplaced")
    paths = {"LOCKSTEAD_KEY_FILE": f'\ufeff"{jwt}"\r\n', "LOCKSTEAD_CA": f"Bearer {jwt}"}
    if t.language == "cli":
        paths["LOCKSTEAD_CERT"] = jwt
    for variable, path in paths.items():
        expect_hidden(jwt, t.last_words_without_client(t.cluster.endpoints, **{variable: path}), "file")
    # A client that took it for a host name would also send it to a name server.
    for endpoints in jwt, f"{t.cluster.endpoints},https://{jwt}":
        expect_hidden(jwt, t.last_words_without_client(endpoints), "endpoint")
    without_tls = t.last_words_without_client(t.stranger.endpoints, LOCKSTEAD_KEY=jwt)
    expect_hidden(jwt, without_tls, "https")


@case
@with_an_issuer
def a_jwt_in_the_error_of_a_proxy_is_never_shown(t):
    jwt = t.cluster.issuer.jwt("echoed")
    echo = {"error": {"code": "bad_gateway", "message": f"Bearer {jwt}"}}
    proxies = t.web_server(400, f"Bearer {jwt}".encode()), t.web_server(502, json.dumps(echo).encode())
    seen = t.client(",".join(proxy.url for proxy in proxies), timeout=1)("get", name=t.lock())
    expect(seen, error="unavailable")
    expect_hidden(jwt, seen["message"])


@case
@on_cluster(LeaderWithoutIssuers)
def a_holder_keeps_its_lock_while_a_node_without_issuers_leads(t: Setting) -> None:
    workload = Workload(t)
    workload.replace_jwt()
    *followers, leader = t.cluster.nodes
    leader.lead()
    for node in followers:
        eventually("it has the signing keys", lambda node=node: workload.status_at(node, workload.jwt) != 503)
    ca = str(t.cluster.certificates.ca)
    # Only a client with a CA of its own leaves the balancer for the leader's address.
    own_ca = {"LOCKSTEAD_CA": ca}
    system_ca = {"SSL_CERT_FILE": ca, "NODE_EXTRA_CA_CERTS": ca}
    balancers = [t.open(RoundRobin, followers) for _ in range(2)]
    ways = {
        "endpoints": (t.cluster.endpoints, own_ca),
        "balancer-and-own-ca": (balancers[0].url, own_ca),
        "balancer-alone": (balancers[1].url, system_ca),
    }
    holders = {
        f"{t.lock()}/{way}": t.client(endpoints, timeout=60, LOCKSTEAD_KEY=workload.jwt, **trust)
        for way, (endpoints, trust) in ways.items()
    }
    ttl_s = 12
    for lock, holder in holders.items():
        expect(holder("lock", name=lock, ttl=ttl_s) | {"lock": lock}, fence=FENCE)
    for balancer in balancers:
        balancer.start_over([leader, *followers])

    # All holders work side by side, for a whole TTL.
    ends_at = time.monotonic() + ttl_s
    for lock, holder in holders.items():
        expect(holder("lost", name=lock, within=max(ends_at - time.monotonic(), 0.1)) | {"lock": lock}, lost=False)
    expect({"leader": t.cluster.leader().id}, leader=leader.id)
    for lock, holder in holders.items():
        expect(holder("unlock", name=lock))
        expect(t.cluster.get(lock), fences=[])


@disturbing_case
@with_an_issuer
def a_job_succeeds_with_an_expired_jwt_a_dead_issuer_and_a_restarted_leader(t):
    workload, lock, leader = Workload(t), t.lock(), t.cluster.leader()
    for node in t.cluster.nodes:
        eventually("it has the signing keys", lambda node=node: workload.status_at(node, workload.jwt) == 401)
    client = workload.client()
    taken = workload.with_a_brief_jwt(client, "lock", name=lock, ttl=20, **YEARLY)
    expect(taken, fence=FENCE)

    t.cluster.jwks_server.close()
    leader.kill()
    t.cluster.heal()
    leader.lead()
    expect({"status": workload.status_at(leader, workload.jwt)}, status=503)
    workload.until_expired(workload.jwt)

    expect_a_renewal(t, client, lock)
    expect(client("unlock", name=lock, result="done"))
    expect(t.cluster.job(lock)["last_success"], fence=taken["fence"])
