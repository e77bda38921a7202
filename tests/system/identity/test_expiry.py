"""An expired JWT may only finish what a valid one began, and needs the lock's token or the step's ID for that."""

import json
import secrets
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from string import Template

import pytest

from tests.support.cluster import Cluster, Node
from tests.support.expect import eventually
from tests.support.jwts import LEEWAY_S, Issuer, SigningKey
from tests.system.identity.nodes import OK, PROJECT, UNAUTHENTICATED, Caller, add_key, trusting

AN_HOUR_AGO_S = -3_600
TTL_MS = 600_000
# A JWT that is about to expire works for this long, or up to a second less.
SHORT_S = 7


@pytest.fixture(scope="module")
def issuer(tmp_path_factory: pytest.TempPathFactory) -> Issuer:
    return Issuer(tmp_path_factory.mktemp("issuer"))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, issuer: Issuer) -> Iterator[Cluster]:
    with trusting(tmp_path_factory.mktemp("expiry"), issuer, size=3) as started:
        yield started


@pytest.fixture(scope="module")
def node(cluster: Cluster) -> Node:
    """A follower, because the leader gets its requests without the JWT."""
    leader = cluster.leader()
    return next(node for node in cluster.nodes if node is not leader)


@pytest.fixture
def valid(node: Node, issuer: Issuer) -> Caller:
    return Caller(node, issuer.jwt(PROJECT))


@pytest.fixture(params=["after exp", "before nbf"])
def expired(request: pytest.FixtureRequest, node: Node, issuer: Issuer) -> Caller:
    """A JWT that is not valid yet has the same rights, because the clocks may have been set back."""
    if request.param == "before nbf":
        return Caller(node, issuer.jwt(PROJECT, nbf=int(time.time()) + 3_000))
    return Caller(node, issuer.jwt(PROJECT, AN_HOUR_AGO_S))


@dataclass(frozen=True)
class Hold:
    """An owner's hold. `free` is a lock that nobody holds, and `step` an ID that no step has yet."""

    name: str
    owner: str
    token: str
    fence: int
    request_id: str
    free: str
    step: str

    def fill(self, template: str) -> str:
        """Replaces `$name` and the like by their values in JSON."""
        return Template(template).substitute({name: json.dumps(value) for name, value in vars(self).items()})


@pytest.fixture
def hold(valid: Caller) -> Hold:
    name, request_id = f"shop/{secrets.token_hex(4)}", secrets.token_hex(16)
    held = valid.ok("acquire", name=name, owner="run-7", ttl_ms=TTL_MS, request_id=request_id)
    return Hold(name, "run-7", held["token"], held["fence"], request_id, f"{name}-free", secrets.token_hex(16))


def assert_untouched(cluster: Cluster, valid: Caller, hold: Hold) -> None:
    """The forbidden renewals ask for a longer TTL, so that they would show here."""
    [holder] = cluster.get(hold.name)["holders"]
    assert holder["fence"] == hold.fence
    assert holder["expires_in_ms"] <= TTL_MS
    assert cluster.get(hold.free)["fences"] == []
    look = valid.ok("step", name=hold.name, owner=hold.owner)
    assert (look["released"], look["steps"]) == (False, 0)


BY_TOKEN = '{"name":$name,"token":$token}'
BY_OWNER = '{"name":$name,"owner":$owner,"ttl_ms":9000000}'
OPERATIONS = {
    "acquire": ("acquire", '{"name":$free}'),
    "acquire by the owner": ("acquire", BY_OWNER),
    "acquire repeated": ("acquire", '{"name":$name,"owner":$owner,"request_id":$request_id}'),
    "cancel": ("cancel", '{"name":$name,"request_id":$request_id}'),
    "renew by owner": ("renew", BY_OWNER),
    "renew by owner with a null token": ("renew", '{"name":$name,"token":null,"owner":$owner,"ttl_ms":9000000}'),
}
STEPS = {
    "begin": ("step", '{"name":$name,"owner":$owner,"begin":$step}'),
    "look": ("step", '{"name":$name,"owner":$owner}'),
    "look with nulls": ("step", '{"name":$name,"owner":$owner,"renew":null,"end":null}'),
    "release by owner": ("step", '{"name":$name,"owner":$owner,"release":$fence}'),
}
UNKNOWN_STEPS = {
    "renew an unknown step": ("step", '{"name":$name,"owner":$owner,"renew":$step}'),
    "end an unknown step": ("step", '{"name":$name,"owner":$owner,"end":$step}'),
    "renew a step of a free lock": ("step", '{"name":$free,"owner":$owner,"renew":$step}'),
    "end a step of a free lock": ("step", '{"name":$free,"owner":$owner,"end":$step}'),
    "end a step of another owner": ("step", '{"name":$name,"owner":"run-8","end":$step}'),
}
# Each begins like a renewal or a release by token.
LOOKALIKES = {
    "renew and acquire": f'{{"renew":{BY_TOKEN},"acquire":{{"name":$free}}}}',
    "null and acquire": '{"renew":null,"acquire":{"name":$free}}',
    "null and renew by owner": f'{{"release":null,"renew":{BY_OWNER}}}',
    "renew twice": f'{{"renew":{BY_TOKEN},"renew":{BY_OWNER}}}',
    "renew twice with an escape": f'{{"renew":{BY_TOKEN},"r\\u0065new":{BY_OWNER}}}',
    "token twice": '{"renew":{"name":$name,"token":$token,"token":null,"owner":$owner,"ttl_ms":9000000}}',
    "token and owner": '{"renew":{"name":$name,"token":$token,"owner":$owner,"ttl_ms":9000000}}',
    "empty token and owner": '{"renew":{"name":$name,"token":"","owner":$owner,"ttl_ms":9000000}}',
    "release by owner": '{"release":{"name":$name,"owner":$owner}}',
}
AMBIGUOUS = {
    "token twice": ("renew", '{"name":$name,"token":$token,"token":null,"owner":$owner,"ttl_ms":9000000}'),
    "token and owner": ("renew", '{"name":$name,"token":$token,"owner":$owner,"ttl_ms":9000000}'),
    "release by owner": ("release", '{"name":$name,"owner":$owner}'),
    "renew and begin": ("step", '{"name":$name,"owner":$owner,"renew":$step,"begin":$step}'),
    "end and release": ("step", '{"name":$name,"owner":$owner,"end":$step,"release":$fence}'),
    "operations twice": (
        "batch",
        f'{{"operations":[{{"renew":{BY_TOKEN}}}],"operations":[{{"acquire":{{"name":$free}}}}]}}',
    ),
}


@pytest.mark.parametrize("case", OPERATIONS | STEPS)
def test_it_gets_401_without_a_secret_of_the_hold(
    cluster: Cluster, valid: Caller, expired: Caller, hold: Hold, case: str
) -> None:
    call, body = (OPERATIONS | STEPS)[case]
    refusal = expired.insist(f"/v1/locks/{call}", hold.fill(body))
    assert refusal.outcome == UNAUTHENTICATED
    assert "expired" in refusal.message or "not valid before" in refusal.message
    assert_untouched(cluster, valid, hold)
    assert valid.insist(f"/v1/locks/{call}", hold.fill(body)).status in (200, 409), "the request itself is wrong"


@pytest.mark.parametrize("case", UNKNOWN_STEPS)
def test_it_learns_that_a_step_is_gone_and_changes_nothing(
    cluster: Cluster, valid: Caller, expired: Caller, hold: Hold, case: str
) -> None:
    """With a 401, `exec` would let a step that has lost its lock run on until its TTL is over."""
    call, body = UNKNOWN_STEPS[case]
    assert expired.insist(f"/v1/locks/{call}", hold.fill(body)).outcome == (409, "not_holder")
    assert_untouched(cluster, valid, hold)


@pytest.mark.parametrize("case", OPERATIONS)
def test_a_batch_gets_401_if_one_operation_would(
    cluster: Cluster, valid: Caller, expired: Caller, hold: Hold, case: str
) -> None:
    call, body = OPERATIONS[case]
    forbidden, allowed = f'{{"{call}":{body}}}', f'{{"release":{BY_TOKEN}}}'
    for operations in [forbidden], [allowed, forbidden], [forbidden, allowed]:
        batch = hold.fill(f'{{"operations":[{",".join(operations)}]}}')
        assert expired.insist("/v1/locks/batch", batch).outcome == UNAUTHENTICATED
    assert_untouched(cluster, valid, hold)


@pytest.mark.parametrize("case", LOOKALIKES)
def test_an_operation_that_only_looks_like_a_renewal_does_nothing(
    cluster: Cluster, valid: Caller, expired: Caller, hold: Hold, case: str
) -> None:
    response = expired.insist("/v1/locks/batch", hold.fill(f'{{"operations":[{LOOKALIKES[case]}]}}'))
    status = response.body["answers"][0]["status"] if response.status == 200 else response.status
    assert status in (400, 401)
    assert_untouched(cluster, valid, hold)


@pytest.mark.parametrize("case", AMBIGUOUS)
def test_an_ambiguous_request_does_nothing(
    cluster: Cluster, valid: Caller, expired: Caller, hold: Hold, case: str
) -> None:
    call, body = AMBIGUOUS[case]
    assert expired.insist(f"/v1/locks/{call}", hold.fill(body)).status in (400, 401)
    assert_untouched(cluster, valid, hold)


def test_every_other_route_gets_401_even_for_an_administrator(tmp_path: Path, issuer: Issuer) -> None:
    open_to_all = {"/livez", "/readyz", "/openapi.json"}
    of_holders = {f"/v1/locks/{call}" for call in ("renew", "release", "step", "batch")}
    with trusting(tmp_path, issuer) as cluster:
        [node] = cluster.nodes
        add_key(cluster, issuer.key_name("ops"), "admin:*")
        assert Caller(node, issuer.jwt("ops")).insist("/v1/admin/keys").outcome == OK
        expired = Caller(node, issuer.jwt("ops", AN_HOUR_AGO_S))
        # This route is not in openapi.json.
        terraform = "/v1/terraform?name=shop/state"
        statuses = {(verb, terraform): expired.ask(terraform, {"ID": "a"}, verb).status for verb in ("LOCK", "UNLOCK")}
        for path, methods in node.ok("/openapi.json")["paths"].items():
            for method, operation in methods.items() if path not in open_to_all | of_holders else ():
                example = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("example")
                statuses[method, path] = expired.ask(path.replace("{id}", "9"), example, method.upper()).status
    assert {("get", f"/v1/locks/{call}") for call in ("get", "list", "watch", "history")} < statuses.keys()
    assert {route: status for route, status in statuses.items() if status != 401} == {}


@pytest.mark.parametrize("call", ["get?name=", "list?prefix=", "history?name="])
def test_it_gets_401_for_a_stale_read(valid: Caller, expired: Caller, hold: Hold, call: str) -> None:
    path = f"/v1/locks/{call}{hold.name}&consistency=stale"
    eventually("a valid JWT can read", lambda: valid.ask(path).outcome == OK)
    assert expired.insist(path).outcome == UNAUTHENTICATED


def test_it_renews_and_releases_by_token(cluster: Cluster, expired: Caller, hold: Hold) -> None:
    assert expired.ok("renew", name=hold.name, token=hold.token, ttl_ms=2 * TTL_MS)["expires_in_ms"] > TTL_MS
    expired.ok("release", name=hold.name, token=hold.token)
    assert cluster.get(hold.name)["fences"] == []
    # A client must learn that its lock is gone.
    assert expired.insist("/v1/locks/renew", hold.fill(BY_TOKEN)).outcome == (409, "not_holder")


def test_it_renews_and_releases_in_a_batch(cluster: Cluster, valid: Caller, expired: Caller, hold: Hold) -> None:
    second = valid.ok("acquire", name=hold.free)
    operations = [
        {"renew": {"name": hold.name, "token": hold.token, "ttl_ms": 2 * TTL_MS}},
        {"release": {"name": hold.free, "token": second["token"]}},
        {"release": {"name": hold.name, "token": secrets.token_hex(16)}},
    ]
    answers = expired.ok("batch", operations=operations)["answers"]
    assert [answer["status"] for answer in answers] == [200, 200, 409]
    assert cluster.get(hold.name)["holders"][0]["expires_in_ms"] > TTL_MS
    assert cluster.get(hold.free)["fences"] == []


def test_a_running_step_allows_nothing_but_its_renewal_and_end(valid: Caller, expired: Caller, hold: Hold) -> None:
    of_hold = {"name": hold.name, "owner": hold.owner}
    valid.ok("step", **of_hold, begin=hold.step)
    unknown = secrets.token_hex(16)
    assert expired.insist("/v1/locks/step", of_hold | {"begin": hold.step}).outcome == UNAUTHENTICATED
    for change in {"renew": unknown}, {"end": unknown}:
        assert expired.insist("/v1/locks/step", of_hold | change).outcome == (409, "not_holder")
    assert valid.ok("step", **of_hold)["steps"] == 1


def test_it_renews_and_ends_a_step_that_exists(cluster: Cluster, valid: Caller, expired: Caller, hold: Hold) -> None:
    of_hold = {"name": hold.name, "owner": hold.owner}
    valid.ok("step", **of_hold, begin=hold.step)
    assert expired.ok("step", **of_hold, renew=hold.step)["fence"] == hold.fence
    valid.ok("step", **of_hold, release=hold.fence)
    assert cluster.get(hold.name)["fences"] == [hold.fence]
    assert expired.ok("step", **of_hold, end=hold.step)["steps"] == 0
    assert cluster.get(hold.name)["fences"] == []


def test_the_token_excuses_nothing_but_the_expiry(cluster: Cluster, node: Node, issuer: Issuer) -> None:
    add_key(cluster, issuer.key_name("leaver"))
    add_key(cluster, issuer.key_name("bank"), "acquire:bank/*")
    held = Caller(node, issuer.jwt("leaver")).ok("acquire", name="shop/leaver")
    claims = {"iss": issuer.settings["iss"], "aud": issuer.settings["audience"], "sub": "leaver", "exp": 1}

    def renew(jwt: str) -> tuple[int, str | None]:
        return Caller(node, jwt).insist("/v1/locks/renew", {"name": held["name"], "token": held["token"]}).outcome

    assert renew(issuer.key.sign(claims)) == OK
    assert renew(SigningKey(kid=issuer.key.kid).sign(claims)) == UNAUTHENTICATED
    assert renew(issuer.key.sign(claims | {"aud": "another"})) == UNAUTHENTICATED
    assert renew(issuer.key.sign(claims | {"sub": "bank"})) == (403, "forbidden")
    node.output(node.binary, "key", "revoke", issuer.key_name("leaver"))
    assert renew(issuer.key.sign(claims)) == UNAUTHENTICATED


def test_a_watch_ends_at_the_expiry(node: Node, issuer: Issuer) -> None:
    expires_at = int(time.time()) + SHORT_S
    caller = Caller(node, issuer.jwt(PROJECT, exp=expires_at - LEEWAY_S))
    with caller.open("/v1/locks/watch?name=shop/watched") as stream:
        assert stream.status == 200
        lines = []
        for line in stream:
            lines.append(line.decode().strip())
            assert time.time() < expires_at + 10, "the watch goes on"
    assert time.time() > expires_at - 1
    last = json.loads(lines[lines.index("event: end") + 1].removeprefix("data:"))
    assert last["error"]["code"] == "unauthenticated"
    assert caller.ask("/v1/locks/watch?name=shop/watched").outcome == UNAUTHENTICATED


def test_a_poll_that_began_in_time_runs_to_its_end(node: Node, issuer: Issuer, hold: Hold) -> None:
    """A client would repeat a poll that got 401 halfway, and then warn that the node is silent."""
    poll = {"name": hold.name, "wait_ms": 5_000}
    for lifetime_s in range(2, 6):
        caller = Caller(node, issuer.jwt(PROJECT, lifetime_s - LEEWAY_S))
        began_at = time.monotonic()
        response = caller.ask("/v1/locks/acquire", poll)
        # On a busy machine, the JWT may have expired before the request arrived.
        if response.status != 401 or time.monotonic() - began_at > 5:
            break
    assert response.outcome == (409, "held")
    assert caller.ask("/v1/locks/acquire", poll).outcome == UNAUTHENTICATED


def test_waiters_get_401_at_the_expiry_and_never_the_lock(
    cluster: Cluster, issuer: Issuer, valid: Caller, hold: Hold
) -> None:
    expires_at = int(time.time()) + SHORT_S
    jwt = issuer.jwt(PROJECT, exp=expires_at - LEEWAY_S)
    plain = {"name": hold.name, "wait_ms": 30_000}
    # The leader keeps the place of a `continued` waiter for a while after its request has ended.
    continued = plain | {"request_id": secrets.token_hex(16), "continued": True}
    requests = [*((node, plain) for node in cluster.nodes), (valid.node, continued)]
    with ThreadPoolExecutor(len(requests)) as pool:
        waiters = [pool.submit(Caller(node, jwt).ask, "/v1/locks/acquire", body) for node, body in requests]
        cluster.until_waiting(hold.name, len(requests))
        assert {waiter.result().outcome for waiter in waiters} == {UNAUTHENTICATED}
    assert expires_at - 1 < time.time() < expires_at + 10

    valid.ok("release", name=hold.name, token=hold.token)
    assert cluster.get(hold.name)["fences"] == []
    assert [past["fence"] for past in cluster.ask(f"/v1/locks/history?name={hold.name}")["holds"]] == [hold.fence]
    # A client repeats its request with a new JWT.
    assert valid.ok("acquire", **continued)["fence"] > hold.fence
