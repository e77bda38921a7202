"""No log line or error shows a JWT, and audit lines say whose JWT it was."""

import base64
import json
import re
import socket
from pathlib import Path

import pytest

from tests.support.expect import PATIENCE
from tests.support.jwts import Issuer, SigningKey
from tests.support.ports import LOOPBACK
from tests.support.redis_clients import encode
from tests.system.identity.nodes import (
    PROJECT,
    Caller,
    add_key,
    command_variables,
    lockstead,
    parts_in,
    trusting,
    without_certificate,
)
from tests.system.identity.servers import Server, replying

FORGERY = 'x" by=admin.lockstead status=200\r\nFORGED audit: by=admin.lockstead\u2028FORGED\x85FORGED\x1b[2K'


def send_everywhere(caller: Caller, redis_address: tuple[str, int]) -> None:
    """Sends the JWT to several routes, also where it doesn't belong."""
    caller.ask("/v1/locks/acquire", {"name": "shop/logged", "ttl_ms": 100})
    caller.ask("/v1/locks/acquire", {"name": "bank/logged"})
    caller.ask("/v1/locks/batch", {"operations": [{"acquire": {"name": "bank/logged"}}]})
    caller.ask("/v1/locks/renew", "not JSON")
    caller.ask("/v1/locks/watch?name=shop/logged")
    caller.ask("/v1/admin/locks/pause", {"name": "bank/paused", "reason": "a test"})
    for authorization in caller.jwt, "Basic " + base64.b64encode(f"terraform:{caller.jwt}".encode()).decode():
        caller.authorization = authorization
        caller.ask("/v1/terraform?name=shop/state", {"ID": "run-1"}, "LOCK")
    plain = socket.create_connection(redis_address, PATIENCE)
    with without_certificate(caller.node).wrap_socket(plain, server_hostname=LOOPBACK) as connection:
        connection.sendall(encode("AUTH", caller.jwt))
        connection.recv(1_000)


def test_no_log_line_has_a_part_of_a_jwt_even_at_the_level_trace(tmp_path: Path) -> None:
    with Server(tmp_path / "server") as server:
        fetching = {"ca_file": server.ca, "token_file": tmp_path / "token"}
        issuer = Issuer(tmp_path, jwks=f"{server.url}/jwks", **fetching)
        down = Issuer(tmp_path, "down", jwks=f"{server.url}/down", **fetching)
        # Under Kubernetes, the node's own token is a JWT too. An error page may repeat it.
        own_token = issuer.jwt("node")
        (tmp_path / "token").write_text(own_token)
        server.routes["/jwks"] = replying(issuer.jwks_file.read_text())
        server.routes["/down"] = replying(f"invalid token {own_token}", 401)
        jwts = [
            issuer.jwt(PROJECT),
            issuer.jwt("ops"),
            issuer.jwt("unknown"),
            issuer.jwt(PROJECT, -3_600),
            issuer.jwt(PROJECT, aud="another"),
            issuer.jwt(PROJECT, iss="another"),
            issuer.jwt(PROJECT, pad="x" * 9_000),
            issuer.jwt(PROJECT)[:-8],
            SigningKey().sign({"iss": issuer.settings["iss"], "aud": issuer.settings["audience"], "exp": 2**32}),
            down.jwt(PROJECT),
        ]
        options = "--log-level=trace", "--log-locks=*"
        with trusting(tmp_path, issuer, down, options=options) as cluster:
            [node] = cluster.nodes
            add_key(cluster, issuer.key_name("ops"), "admin:*")
            Caller(node, jwts[0]).until_signed_in()
            for jwt in jwts:
                send_everywhere(Caller(node, jwt), cluster.redis_addresses[0])
            metrics = node.ok("/metrics")
            node.shut_down()

    log = node.log.read_text()
    for expected in "TRACE", "audit", "test.ops", "shop/logged":
        assert expected in log
    assert parts_in(log + metrics, own_token, *jwts) == []
    stored = b"".join(file.read_bytes() for file in node.data_dir.rglob("*") if file.is_file())
    assert parts_in(stored.decode("latin-1"), *jwts) == []


def log_after_audited_requests(folder: Path, sub: str, *options: str) -> list[str]:
    """A key that may not pause a lock tries to, and an administrator's key does. Then strangers send `sub` as text."""
    issuer = Issuer(folder, claim="project_id")
    with trusting(folder, issuer, options=["--log-level=debug", *options]) as cluster:
        [node] = cluster.nodes
        add_key(cluster, issuer.key_name("ops"), "admin:*")
        for project, status in (PROJECT, 403), ("ops", 200):
            caller = Caller(node, issuer.jwt(project, sub=sub))
            assert caller.insist("/v1/admin/locks/pause", {"name": "shop/a", "reason": "sale"}).status == status
        claims = {"iss": issuer.settings["iss"], "aud": issuer.settings["audience"], "exp": 2**32}
        for jwt in issuer.jwt(sub), issuer.key.sign(claims, kid=sub):
            assert Caller(node, jwt).insist("/v1/whoami").status == 401
        assert Caller(node, issuer.jwt(PROJECT, iss=sub)).whoami().status == 503
        node.shut_down()
    return node.log.read_bytes().decode().removesuffix("\n").split("\n")


def test_an_audit_line_has_the_key_and_the_sub(tmp_path: Path) -> None:
    sub = "project_path:acme/shop:ref_type:branch:ref:main"
    lines = log_after_audited_requests(tmp_path, sub, "--log-format=json")
    events = [json.loads(line) for line in lines if line.startswith("{")]
    audited = [event["fields"] for event in events if event["target"] == "audit"]
    assert {(fields["by"], fields.get("sub"), fields["status"]) for fields in audited} == {
        ("the admin certificate", None, 200),
        ("key test.shop", sub, 403),
        ("key test.ops", sub, 200),
    }


def test_a_sub_forges_neither_a_line_nor_a_field(tmp_path: Path) -> None:
    lines = log_after_audited_requests(tmp_path, FORGERY)
    assert [line for line in lines if line.startswith("FORGED") or not line.isprintable()] == []
    audited = [line for line in lines if " audit" in line and "sub=" in line]
    assert len(audited) == 2
    for line in audited:
        assert "FORGED" in line
        assert "admin.lockstead" not in re.sub(r'"(\\.|[^"\\])*"', "", line)


@pytest.mark.parametrize("variable", ["LOCKSTEAD_KEY", "LOCKSTEAD_KEY_FILE"])
def test_an_error_of_the_command_line_has_no_part_of_a_jwt(tmp_path: Path, variable: str) -> None:
    issuer = Issuer(tmp_path)
    jwt = issuer.jwt(PROJECT, aud="another")
    with trusting(tmp_path, issuer) as cluster:
        ran = lockstead("acquire", "shop/a", variables=command_variables(cluster.nodes[0], **{variable: jwt}))
    assert ran.returncode == (77 if variable == "LOCKSTEAD_KEY" else 2), ran.stderr
    assert parts_in(ran.stdout + ran.stderr, jwt) == []


@pytest.mark.parametrize(
    "line",
    [
        "JWT",
        "get a --help",
        "get --file JWT",
        "get a --endpoints file:///JWT",
        "backup inspect JWT",
        "serve --data-dir data --bootstrap --config JWT",
        "serve --data-dir data --bootstrap --tls-dir JWT --log-format json",
        "serve --data-dir data --join JWT",
    ],
)
def test_a_jwt_in_place_of_a_path_or_an_address_is_left_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, line: str
) -> None:
    monkeypatch.chdir(tmp_path)
    jwt = Issuer(tmp_path).jwt(PROJECT)
    ran = lockstead(*line.replace("JWT", jwt).split(), variables={"LOCKSTEAD_KEY_FILE": jwt} if "help" in line else {})
    assert "(a JWT)" in " ".join((ran.stdout + ran.stderr).split())
    assert parts_in(ran.stdout + ran.stderr, jwt) == []
