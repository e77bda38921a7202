"""Only a JWT that its issuer has signed for this cluster signs in, and only as a key without a secret."""

import base64
import hmac
import random
import secrets
import socket
import string
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import pytest

from tests.support.cluster import Cluster, Node
from tests.support.expect import PATIENCE, eventually
from tests.support.jwts import Issuer
from tests.support.ports import LOOPBACK
from tests.support.redis_clients import encode
from tests.support.tools import PYJWT
from tests.system.identity.nodes import (
    CATCHING_UP,
    OK,
    PROJECT,
    UNAUTHENTICATED,
    Caller,
    add_key,
    as_part,
    base64url,
    parts_in,
    trusting,
    without_certificate,
)
from tests.system.identity.servers import Server, replying

JWT_BYTES_MAX = 8_192
NAMESPACE = "/kubernetes.io/namespace"


@dataclass(frozen=True)
class World:
    """A node that trusts `ci`, `pods` and `branches`, and not `stranger`, whose key set is on `server`."""

    cluster: Cluster
    ci: Issuer
    pods: Issuer
    stranger: Issuer
    server: Server
    # That of the key `ci.classic`.
    secret: str

    @property
    def node(self) -> Node:
        return self.cluster.nodes[0]

    def claims(self, **changed: object) -> dict[str, object]:
        """Those of a valid JWT of `ci`, with changes. None leaves a claim out."""
        usual = {"iss": self.ci.settings["iss"], "aud": self.ci.settings["audience"], "exp": int(time.time()) + 600}
        usual |= {"sub": "job-1", "project_id": PROJECT, "ref_protected": "true"}
        return {name: value for name, value in (usual | changed).items() if value is not None}

    def jwt(self, **changed: object) -> str:
        return self.ci.key.sign(self.claims(**changed))

    def unsigned(self, algorithm: str) -> str:
        return f"{as_part({'alg': algorithm, 'kid': self.ci.key.kid})}.{as_part(self.claims())}"

    def with_hmac(self, secret: bytes) -> str:
        signed = self.unsigned("HS256")
        return f"{signed}.{base64url(hmac.digest(secret, signed.encode(), 'sha256'))}"

    def public_key(self, encoding: str) -> bytes:
        formats = PYJWT.module("cryptography.hazmat.primitives.serialization")
        public = self.ci.key.private.public_key()
        return public.public_bytes(getattr(formats.Encoding, encoding), formats.PublicFormat.SubjectPublicKeyInfo)

    def signed_as(self, algorithm: str, **header: object) -> str:
        """Signed with the right private key, but with exactly this header."""
        signed = f"{as_part({'alg': algorithm} | header)}.{as_part(self.claims())}"
        signature = PYJWT.module("jwt").get_algorithm_by_name(algorithm).sign(signed.encode(), self.ci.key.private)
        return f"{signed}.{base64url(signature)}"

    def of_length(self, length: int) -> str:
        """A valid JWT. Base64 skips every fourth length, so the header is padded too."""
        shortest = (length - len(self.jwt())) * 3 // 4 - 40
        padded = (
            self.ci.key.sign(self.claims(pad="x" * in_payload), pad="x" * in_header)
            for in_payload in range(shortest, shortest + 40)
            for in_header in range(3)
        )
        return next(jwt for jwt in padded if len(jwt) == length)


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("refusals")
    ci = Issuer(folder, "ci", claim="project_id", require={"ref_protected": "true"})
    pods = Issuer(folder, "pods", "ES256", claim=NAMESPACE)
    # The same issuer again, for the JWTs of branches.
    same = {name: ci.settings[name] for name in ("iss", "jwks", "claim")}
    branches = Issuer(folder, "branches", require={"ref_type": "branch"}, **same)
    with (
        Server(folder / "server") as server,
        # The node would trust the server, so only its rules keep it from fetching there.
        trusting(folder, ci, pods, branches, variables={"SSL_CERT_FILE": server.ca}) as cluster,
    ):
        stranger = Issuer(folder, "stranger", iss=server.url)
        server.routes["/jwks"] = replying(stranger.jwks_file.read_text())
        add_key(cluster, "ci.4711")
        secret = cluster.certificates.new_key(cluster.endpoints, "ci.classic", "acquire:*")
        yield World(cluster, ci, pods, stranger, server, secret)


def of_pod(world: World, **claims: object) -> str:
    return world.pods.key.sign(world.claims(iss=world.pods.settings["iss"], **claims))


ACCEPTED: dict[str, tuple[Callable[[World], str], str]] = {
    "the usual claims": (lambda w: w.jwt(), "ci.shop"),
    "digits in a string": (lambda w: w.jwt(project_id="4711"), "ci.4711"),
    "one of two audiences": (lambda w: w.jwt(aud=["another", w.ci.settings["audience"]]), "ci.shop"),
    "no sub": (lambda w: w.jwt(sub=None), "ci.shop"),
    "exp within the leeway": (lambda w: w.jwt(exp=int(time.time()) - 30), "ci.shop"),
    "exp with a fraction": (lambda w: w.jwt(exp=int(time.time()) + 600.5), "ci.shop"),
    "nbf within the leeway": (lambda w: w.jwt(nbf=int(time.time()) + 30), "ci.shop"),
    "an iat that is no time": (lambda w: w.jwt(iat="today"), "ci.shop"),
    "a header without typ": (lambda w: w.signed_as("RS256", kid=w.ci.key.kid), "ci.shop"),
    "the greatest length": (lambda w: w.of_length(JWT_BYTES_MAX), "ci.shop"),
    "a pod's namespace": (lambda w: of_pod(w, **{"kubernetes.io": {"namespace": PROJECT}}), "pods.shop"),
    "the first of two entries that match": (lambda w: w.jwt(ref_type="branch"), "ci.shop"),
    "only the second entry matches": (lambda w: w.jwt(ref_type="branch", ref_protected="false"), "branches.shop"),
}
# Each has a word that the message must contain.
REFUSED: dict[str, tuple[Callable[[World], str], str]] = {
    "another audience": (lambda w: w.jwt(aud="other.example.com"), "aud"),
    "a longer audience": (lambda w: w.jwt(aud=w.ci.settings["audience"] + ".org"), "aud"),
    "an empty list of audiences": (lambda w: w.jwt(aud=[]), "aud"),
    "no audience": (lambda w: w.jwt(aud=None), "aud"),
    "no issuer": (lambda w: w.jwt(iss=None), "iss"),
    "a stranger's signature": (lambda w: w.stranger.key.sign(w.claims(), kid=w.ci.key.kid), "signature"),
    "another issuer's signature": (lambda w: w.pods.key.sign(w.claims()), "kid"),
    "another issuer's signature with this kid": (lambda w: w.pods.key.sign(w.claims(), kid=w.ci.key.kid), "sign"),
    "no signature": (lambda w: w.unsigned("RS256") + ".", "signature"),
    "alg none": (lambda w: w.unsigned("none") + ".", "RS256"),
    "alg None": (lambda w: w.unsigned("None") + ".", "RS256"),
    "HS256": (lambda w: w.with_hmac(secrets.token_bytes(32)), "RS256"),
    "HS256 with an empty key": (lambda w: w.with_hmac(b""), "RS256"),
    "HS256 with the public key as PEM": (lambda w: w.with_hmac(w.public_key("PEM")), "RS256"),
    "HS256 with the public key as DER": (lambda w: w.with_hmac(w.public_key("DER")), "RS256"),
    "RS512": (lambda w: w.signed_as("RS512", kid=w.ci.key.kid), "RS256"),
    "PS256": (lambda w: w.signed_as("PS256", kid=w.ci.key.kid), "RS256"),
    "no kid": (lambda w: w.signed_as("RS256"), "kid"),
    "an unknown kid from before the last load": (lambda w: w.pods.key.sign(w.claims(iat=int(time.time()) - 90)), "kid"),
    "no exp": (lambda w: w.jwt(exp=None), "exp"),
    "exp as a string": (lambda w: w.jwt(exp="99999999999"), "exp"),
    "exp beyond the leeway": (lambda w: w.jwt(exp=int(time.time()) - 62), "expired"),
    "a negative exp": (lambda w: w.jwt(exp=-1), "exp"),
    "a future nbf": (lambda w: w.jwt(nbf=int(time.time()) + 120), "before"),
    "a huge nbf": (lambda w: w.jwt(nbf=2**64 - 1), "JWT"),
    "another project": (lambda w: w.jwt(project_id="bank"), "key"),
    "no claim": (lambda w: w.jwt(project_id=None, sub=PROJECT), "project_id"),
    "a claim that is a star": (lambda w: w.jwt(project_id="*"), "project_id"),
    "a claim with a star": (lambda w: w.jwt(project_id="sho*"), "project_id"),
    "a claim in upper case": (lambda w: w.jwt(project_id="Shop"), "project_id"),
    "a claim with a space": (lambda w: w.jwt(project_id="shop "), "project_id"),
    "a claim that is a number": (lambda w: w.jwt(project_id=4711), "project_id"),
    "a claim that is a list": (lambda w: w.jwt(project_id=[PROJECT]), "project_id"),
    "a claim that is named like the pointer": (lambda w: of_pod(w, **{NAMESPACE: PROJECT}), "namespace"),
    "a failed require": (lambda w: w.jwt(ref_protected="false"), "require"),
    "a required claim is missing": (lambda w: w.jwt(ref_protected=None), "require"),
    "a required claim is no string": (lambda w: w.jwt(ref_protected=True), "require"),
    "a key that has a secret": (lambda w: w.jwt(project_id="classic"), "secret"),
    "one byte too long": (lambda w: w.of_length(JWT_BYTES_MAX + 1), "bytes"),
    "two parts": (lambda w: w.unsigned("RS256"), "JWT"),
    "four parts": (lambda w: w.jwt() + ".", "JWT"),
    "only the prefix": (lambda w: "eyJ", "JWT"),
}


@pytest.mark.parametrize("case", ACCEPTED)
def test_a_jwt_stands_for_its_key(world: World, case: str) -> None:
    make, key = ACCEPTED[case]
    assert Caller(world.node, make(world)).insist("/v1/whoami").body["key"] == key


@pytest.mark.parametrize("case", REFUSED)
def test_a_bad_jwt_gets_401_with_the_reason(world: World, case: str) -> None:
    make, reason = REFUSED[case]
    caller = Caller(world.node, make(world))
    name = f"shop/{secrets.token_hex(4)}"
    # The node may remember its first verdict.
    for _ in range(2):
        refusal = caller.insist("/v1/locks/acquire", {"name": name})
        assert refusal.outcome == UNAUTHENTICATED
        assert reason in refusal.message
    assert world.cluster.get(name)["fences"] == []


@pytest.mark.parametrize("field", ["jwk", "jku", "x5u"])
@pytest.mark.parametrize("kid", ["its own", "the issuer's"])
def test_a_jwt_cannot_bring_its_own_signing_key(world: World, field: str, kid: str) -> None:
    key = world.stranger.key
    header = {field: key.jwk if field == "jwk" else f"{world.server.url}/jwks"}
    jwt = key.sign(world.claims(), kid=key.kid if kid == "its own" else world.ci.key.kid, **header)
    assert Caller(world.node, jwt).insist("/v1/whoami").outcome == UNAUTHENTICATED
    assert world.server.connection_count == 0


def test_an_unknown_issuer_gets_503_and_causes_no_fetch(world: World) -> None:
    for jwt in world.stranger.jwt(PROJECT), world.jwt(iss=world.ci.settings["iss"] + "/"):
        refusal = Caller(world.node, jwt).whoami()
        assert refusal.outcome == CATCHING_UP
        assert "`iss` is not in this node's --issuers-file" in refusal.message
    assert world.server.connection_count == 0


def test_a_node_without_issuers_responds_with_503_and_names_the_option(
    program: Path, tmp_path: Path, world: World
) -> None:
    with Cluster(1, program, tmp_path / "cluster", speaks_tls=True) as cluster:
        refusal = Caller(cluster.nodes[0], world.jwt()).whoami()
    assert refusal.outcome == CATCHING_UP
    assert "no --issuers-file" in refusal.message


def test_an_unknown_signing_key_gets_503_if_it_may_be_newer_than_the_last_load(world: World) -> None:
    without_iat = Caller(world.node, world.stranger.key.sign(world.claims()))
    just_issued = Caller(world.node, world.stranger.key.sign(world.claims(iat=int(time.time()))))
    assert without_iat.insist("/v1/whoami").outcome == UNAUTHENTICATED
    assert just_issued.whoami().outcome == CATCHING_UP


def test_no_changed_character_of_a_known_jwt_signs_in(world: World, fresh_seed: int) -> None:
    dice = random.Random(fresh_seed)
    jwt = world.jwt()
    assert Caller(world.node, jwt).insist("/v1/whoami").outcome == OK
    alphabet = string.ascii_letters + string.digits + "-_"
    # The last character has spare bits, which a lax decoder ignores.
    changes = [(len(jwt) - 1, each) for each in alphabet]
    changes += [(dice.randrange(len(jwt)), dice.choice(alphabet + ".=+/")) for _ in range(100)]
    for changed in {jwt[:place] + each + jwt[place + 1 :] for place, each in changes} - {jwt}:
        assert Caller(world.node, changed).whoami().status in (401, 503), changed


def test_a_jwt_follows_the_life_of_its_key(world: World) -> None:
    caller = Caller(world.node, world.jwt(project_id="brief"))
    assert caller.insist("/v1/whoami").outcome == UNAUTHENTICATED

    add_key(world.cluster, "ci.brief")
    held = caller.ok("acquire", name="shop/brief", ttl_ms=600_000)
    caller.ok("release", name=held["name"], token=held["token"])

    world.node.output(world.node.binary, "key", "revoke", "ci.brief")
    assert caller.insist("/v1/locks/acquire", {"name": "shop/brief"}).outcome == UNAUTHENTICATED

    world.cluster.certificates.new_key(world.cluster.endpoints, "ci.brief", "acquire:*")
    assert caller.insist("/v1/locks/acquire", {"name": "shop/brief"}).outcome == UNAUTHENTICATED


def test_a_new_key_and_new_rights_lock_no_older_jwt_out(world: World) -> None:
    caller = Caller(world.node, world.jwt(project_id="first", iat=1))
    add_key(world.cluster, "ci.first")
    assert caller.insist("/v1/whoami").outcome == OK
    world.node.output(world.node.binary, "key", "set", "ci.first", "--allow=read:*")
    assert caller.insist("/v1/whoami").body["allow"] == ["read:*"]


@pytest.mark.parametrize("end", ["revoked", "expired"])
def test_a_key_that_is_created_again_refuses_the_jwts_of_earlier_seconds(world: World, end: str) -> None:
    name = f"ci.{end}"

    def listed() -> dict[str, str]:
        return next(key for key in world.cluster.ask("/v1/admin/keys")["keys"] if key["key"] == name)

    def outcome(iat: float | None) -> tuple[int, str | None]:
        return Caller(world.node, world.jwt(project_id=end, iat=iat)).insist("/v1/whoami").outcome

    new_key = world.node.binary, "key", "new", name, "--no-secret", "--allow=read:*"
    if end == "revoked":
        world.node.output(*new_key)
        world.node.output(world.node.binary, "key", "revoke", name)
    else:
        world.node.output(*new_key, "--expires=1s")
    eventually("the key has ended", lambda: outcome(None) == UNAUTHENTICATED)
    world.node.output(*new_key)

    second = int(datetime.fromisoformat(listed()["changed_at"]).timestamp())
    assert [outcome(iat) for iat in (second - 0.1, second, None)] == [UNAUTHENTICATED, OK, OK]
    world.node.output(world.node.binary, "key", "set", name, "--allow=read:shop/*")
    assert [outcome(iat) for iat in (second - 1, second)] == [UNAUTHENTICATED, OK]


def test_a_jwt_is_no_password_for_redis(world: World) -> None:
    def reply_to(*words: str) -> str:
        plain = socket.create_connection(world.cluster.redis_addresses[0], PATIENCE)
        with without_certificate(world.node).wrap_socket(plain, server_hostname=LOOPBACK) as connection:
            connection.sendall(encode(*words))
            return connection.makefile().readline()

    assert reply_to("AUTH", world.secret).startswith("+OK")
    jwt = world.jwt()
    assert Caller(world.node, jwt).insist("/v1/whoami").outcome == OK
    for words in ["AUTH", jwt], ["AUTH", "default", jwt], ["HELLO", "3", "AUTH", "default", jwt]:
        reply = reply_to(*words)
        assert reply.startswith("-WRONGPASS")
        assert parts_in(reply, jwt) == []


def test_a_jwt_is_no_password_for_terraform(world: World) -> None:
    def lock_with(password: str) -> int:
        caller = Caller(world.node, password)
        caller.authorization = "Basic " + base64.b64encode(f"terraform:{password}".encode()).decode()
        return caller.insist("/v1/terraform?name=shop/state", {"ID": "run-1"}, "LOCK").status

    assert lock_with(world.jwt()) == 401
    assert lock_with(world.secret) == 200
