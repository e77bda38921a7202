"""A node loads an issuer's signing keys within limits, and a bad source harms no other issuer.

One node lists an issuer for each case. So the tests wait together for the interval between two loads.
"""

import json
import math
import ssl
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from tests.support.cluster import Node, is_ready
from tests.support.expect import eventually
from tests.support.jwts import Issuer, SigningKey, key_set
from tests.support.ports import LOOPBACK, free_port
from tests.support.tools import PYJWT
from tests.system.identity.nodes import (
    CATCHING_UP,
    LOAD_INTERVAL_S,
    PROJECT,
    UNAUTHENTICATED,
    Caller,
    base64url,
    keys_age_s,
    trusting,
)
from tests.system.identity.servers import Exchange, Server, replying

KEY_SET_BYTES_MAX = 1_024 * 1_024
FETCH_SECONDS_MAX = 5


def without_length(exchange: Exchange, text: str) -> None:
    exchange.begin(transfer_encoding="chunked")
    exchange.wfile.write(f"{len(text):x}\r\n{text}\r\n0\r\n\r\n".encode())


def endless(exchange: Exchange, keys: str, piece: bytes, pause_s: float) -> None:
    exchange.begin()
    exchange.wfile.write(keys.encode())
    while not exchange.server.ending.wait(pause_s):
        exchange.wfile.write(piece)


def like_kubernetes(exchange: Exchange, keys: str) -> None:
    is_acceptable = exchange.headers["accept"] != "application/json"
    exchange.reply(keys, 200 if is_acceptable else 406, content_type="application/jwk-set+json")


# Each gets the issuer's key set, so a node that ignored the fault would have the keys.
type Source = Callable[[Exchange, str], object]
GOOD: dict[str, Source] = {
    "plain": lambda exchange, keys: exchange.reply(keys),
    "chunked": without_length,
    "largest": lambda exchange, keys: exchange.reply(keys.ljust(KEY_SET_BYTES_MAX)),
    "kubernetes": like_kubernetes,
}
BAD: dict[str, Source] = {
    "redirect": lambda exchange, keys: exchange.reply(keys, 302, location=f"{exchange.server.url}/moved"),
    "permanent-redirect": lambda exchange, keys: exchange.reply(keys, 308, location="/moved"),
    "error": lambda exchange, keys: exchange.reply(keys, 500),
    "html": lambda exchange, keys: exchange.reply(f"<html>{keys}</html>"),
    "empty": lambda exchange, keys: exchange.reply('{"keys": []}'),
    "cut-short": lambda exchange, keys: exchange.reply(keys[:-10]),
    "too-large": lambda exchange, keys: exchange.reply(keys.ljust(KEY_SET_BYTES_MAX + 1)),
    "too-large-chunked": lambda exchange, keys: without_length(exchange, keys.ljust(KEY_SET_BYTES_MAX + 1)),
    "endless": lambda exchange, keys: endless(exchange, keys, b" " * 65_536, 0),
    "dripping": lambda exchange, keys: endless(exchange, keys, b" ", 0.5),
    "hanging": lambda exchange, keys: exchange.server.ending.wait(),
}


@dataclass
class World:
    folder: Path
    server: Server
    # The system's CAs include that of `public`, and not that of `server`.
    public: Server
    issuers: dict[str, Issuer] = field(default_factory=dict)
    node: Node = field(init=False)

    def add(
        self, name: str, source: Source = GOOD["plain"], server: Server | None = None, **settings: object
    ) -> Issuer:
        """An issuer whose `jwks_file` a server publishes."""
        server = server or self.server
        settings = {"jwks": f"{server.url}/{name}", "ca_file": server.ca} | settings
        issuer = Issuer(self.folder, name, "ES256", **{name: value for name, value in settings.items() if value})
        server.routes[f"/{name}"] = lambda exchange: source(exchange, issuer.jwks_file.read_text())
        self.issuers[name] = issuer
        return issuer

    def caller(self, name: str) -> Caller:
        return Caller(self.node, self.issuers[name].jwt(PROJECT))

    def change_key(self, name: str) -> None:
        issuer = self.issuers[name]
        issuer.key = SigningKey("ES256")
        issuer.jwks_file.write_text(key_set(issuer.key))


def unusable_keys() -> list[object]:
    rsa, ec = SigningKey("RS256").jwk, SigningKey("ES256").jwk
    return [
        None,
        "key",
        {},
        {"kty": "oct", "kid": "shared", "k": base64url(b"secret")},
        {"kty": "OKP", "kid": "edwards", "crv": "Ed25519", "x": ec["x"]},
        {"kty": "AKP", "kid": "future", "alg": "ML-DSA-44", "pub": "AAAA"},
        rsa | {"kid": 7},
        rsa | {"kid": "no-base64", "n": "?"},
        rsa | {"kid": "empty", "n": "", "e": ""},
        ec | {"kid": "short", "x": "AAAA"},
        ec | {"kid": "curve", "crv": "P-999"},
        {name: value for name, value in rsa.items() if name != "kid"},
    ]


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("fetch")
    with (
        Server(folder / "server") as server,
        Server(folder / "public", ssl.TLSVersion.TLSv1_2) as public,
    ):
        world = World(folder, server, public)
        for name, source in (BAD | GOOD).items():
            world.add(name, source)
        world.add("unreachable", jwks=f"https://{LOOPBACK}:{free_port()}/jwks")
        world.add("untrusted", ca_file=None)
        world.add("other-ca", server=public, ca_file=server.ca)
        world.add("tls12", server=public)
        world.add("system-ca", server=public, ca_file=None)
        world.add("late", BAD["error"])
        world.add("failing-later")
        world.issuers["file"] = Issuer(folder, "file")
        (folder / "token").write_text("first-token\n")
        world.add("token", token_file=folder / "token")
        mixed = world.add("mixed")
        mixed.jwks_file.write_text(json.dumps({"keys": [*unusable_keys(), mixed.key.jwk, *unusable_keys()]}))
        with trusting(folder, *world.issuers.values(), variables={"SSL_CERT_FILE": public.ca}) as cluster:
            [world.node] = cluster.nodes
            yield world


@pytest.mark.parametrize("name", [*GOOD, "system-ca", "file"])
def test_the_keys_are_loaded_at_the_start(world: World, name: str) -> None:
    issuer = world.issuers[name]
    # On a busy machine, the first of so many fetches may time out.
    eventually("the keys are loaded", lambda: keys_age_s(world.node, issuer) < math.inf, within=3 * LOAD_INTERVAL_S)
    assert world.caller(name).whoami().body["key"] == f"{name}.shop"


def test_tls_1_2_works(world: World) -> None:
    assert world.caller("tls12").until_signed_in() == "tls12.shop"
    assert {request.tls_version for request in world.public.requests_for("/tls12")} == {"TLSv1.2"}


def test_an_unusable_key_is_skipped_alone(world: World) -> None:
    assert world.caller("mixed").until_signed_in() == "mixed.shop"
    issuer = world.issuers["mixed"]
    claims = PYJWT.module("jwt").decode(issuer.jwt(PROJECT), options={"verify_signature": False})
    for kid in "shared", "empty", "short", "curve":
        assert Caller(world.node, issuer.key.sign(claims, kid=kid)).insist("/v1/whoami").outcome == UNAUTHENTICATED


@pytest.mark.parametrize("name", [*BAD, "unreachable", "untrusted", "other-ca"])
def test_a_bad_source_gives_no_keys_and_does_no_harm(world: World, name: str) -> None:
    def warnings() -> list[str]:
        return [line for line in world.node.log.read_text().splitlines() if "WARN" in line and f'"{name}"' in line]

    eventually("the node logs why the load has failed", warnings, within=3 * FETCH_SECONDS_MAX)
    assert world.caller(name).whoami().outcome == CATCHING_UP
    assert keys_age_s(world.node, world.issuers[name]) == math.inf
    assert world.server.requests_for("/moved") == []
    assert is_ready(world.node)
    assert world.caller("plain").ok("acquire", name=f"shop/{name}")["name"] == f"shop/{name}"


def test_a_node_without_the_keys_closes_the_connection_so_that_a_balancer_picks_anew(world: World) -> None:
    world.caller("plain").until_signed_in()
    for name, expected in ("unreachable", (503, True)), ("plain", (200, False)):
        with world.caller(name).open("/v1/whoami") as response:
            assert (response.status, response.will_close) == expected


@pytest.mark.parametrize("name", ["hanging", "dripping"])
def test_a_slow_fetch_is_given_up_and_tried_again(world: World, name: str) -> None:
    eventually("a second fetch", lambda: len(world.server.requests_for(f"/{name}")) >= 2, within=3 * LOAD_INTERVAL_S)
    first, second, *_ = world.server.requests_for(f"/{name}")
    assert LOAD_INTERVAL_S - 1 < second.arrived_at - first.arrived_at < 2 * LOAD_INTERVAL_S


def test_a_jwks_file_is_read_again_for_an_unknown_kid(world: World) -> None:
    old = world.caller("file")
    assert old.until_signed_in() == "file.shop"
    world.change_key("file")
    assert world.caller("file").until_signed_in() == "file.shop"
    assert old.insist("/v1/whoami").outcome == UNAUTHENTICATED


def test_the_token_file_is_read_for_each_fetch_and_goes_to_no_other_issuer(world: World) -> None:
    assert world.caller("token").until_signed_in() == "token.shop"
    (world.folder / "token").write_text("second-token\r\n")
    world.change_key("token")
    assert world.caller("token").until_signed_in() == "token.shop"
    sent = [(request.path, request.headers["authorization"]) for request in world.server.requests]
    assert [each for each in sent if each[1]] == [("/token", "Bearer first-token"), ("/token", "Bearer second-token")]


def test_a_failed_load_keeps_the_last_keys(world: World) -> None:
    issuer = world.issuers["failing-later"]
    assert world.caller(issuer.name).until_signed_in() == "failing-later.shop"
    loaded_at = time.monotonic() - keys_age_s(world.node, issuer)
    world.server.routes["/failing-later"] = replying("", 500)
    unseen = Caller(world.node, issuer.jwt(PROJECT, jti="not seen before"))
    world.change_key(issuer.name)

    def has_failed_to_load() -> bool:
        outcome = world.caller(issuer.name).whoami().outcome
        return outcome == CATCHING_UP and len(world.server.requests_for("/failing-later")) > 1

    eventually("the unknown kid causes a load", has_failed_to_load, within=3 * LOAD_INTERVAL_S)
    assert unseen.whoami().body["key"] == "failing-later.shop"
    assert time.monotonic() - loaded_at - 2 < keys_age_s(world.node, issuer) < math.inf


@pytest.mark.full
def test_a_source_that_recovers_is_loaded_without_a_request(world: World) -> None:
    issuer = world.issuers["late"]
    eventually("the first fetch", lambda: world.server.requests_for("/late"))
    world.server.routes["/late"] = replying(key_set(issuer.key))
    eventually("the keys are loaded", lambda: keys_age_s(world.node, issuer) < math.inf, within=3 * LOAD_INTERVAL_S)
    assert world.caller("late").whoami().body["key"] == "late.shop"
