"""A newcomer's mistake gets the next step in its message, and a correct use gets no new output."""

import os
import pty
import select
import shlex
import subprocess

import pytest

from tests.support.cluster import Cluster
from tests.support.ports import free_port


@pytest.fixture(scope="module")
def node(program, tmp_path_factory):
    """One node, on which the lock `held` is taken."""
    with Cluster(1, program, tmp_path_factory.mktemp("mistakes") / "cluster") as cluster:
        cluster.hold("held")
        yield cluster.nodes[0]


def said(node, line, code):
    """The stderr of a command that must have this exit code."""
    ran = node.run(node.binary, *shlex.split(line))
    assert ran.returncode == code, ran
    return ran.stderr


def said_on_a_terminal(node, line):
    """The stderr of a command that must succeed, without its line breaks."""
    screen, terminal = pty.openpty()
    try:
        subprocess.run([node.binary, *line.split()], env=node.environment(), stderr=terminal, check=True, timeout=60)
        return " ".join(os.read(screen, 4_096).decode().split()) if select.select([screen], [], [], 1)[0] else ""
    finally:
        os.close(screen)
        os.close(terminal)


def refusal(node, path, body, status, code):
    """The message of a response that must have this status and error code."""
    found, response = node.insist(path, body)
    assert (found, response["error"]["code"]) == (status, code)
    return response["error"]["message"]


@pytest.mark.parametrize("path", ["/", "/health", "/v1/locks", "/v1/locks/deploy"])
def test_an_unknown_path_names_known_ones(node, path):
    message = refusal(node, path, None, 404, "not_found")
    assert "/openapi.json" in message
    assert "/readyz" in message
    assert ("/v1/locks/get?name=" in message) == ("locks" in path)


@pytest.mark.parametrize(
    ("path", "body", "method"),
    [
        ("/v1/locks/acquire", None, "POST"),
        ("/v1/admin/members/4/promote", None, "POST"),
        ("/v1/locks/get", {}, "GET"),
        ("/openapi.json", {}, "GET"),
    ],
)
def test_a_wrong_method_names_the_right_one(node, path, body, method):
    assert refusal(node, path, body, 405, "method_not_allowed").endswith(f"use {method}")


@pytest.mark.parametrize(
    ("call", "fields", "code"),
    [
        ("release", {}, "invalid_token"),
        ("release", {"token": 42}, "invalid_token"),
        ("release", {"owner": "me"}, "invalid_field"),
        ("renew", {}, "invalid_token"),
        ("renew", {"fence": 42}, "invalid_field"),
    ],
)
def test_a_missing_token_is_asked_for(node, call, fields, code):
    assert "send the grant's token" in refusal(node, f"/v1/locks/{call}", {"name": "held", **fields}, 400, code)


@pytest.mark.parametrize("call", ["release", "renew"])
@pytest.mark.parametrize(("token", "is_malformed"), [("1798673507495001", True), ("null", True), ("a" * 32, False)])
def test_a_malformed_token_is_called_so(node, call, token, is_malformed):
    body = {"name": "held", "token": token}
    (batched,) = node.ok("/v1/locks/batch", {"operations": [{call: body}]})["answers"]
    for message in (
        batched["body"]["error"]["message"],
        refusal(node, f"/v1/locks/{call}", body, 409, "not_holder"),
        said(node, f"{call} held --token {token}", 76),
    ):
        assert ("not a lock token" in message) == is_malformed
        assert token not in message


@pytest.mark.parametrize(
    "line", ["exec held --timeout 1m -- true", "--timeout=10s exec held true", "acquire held --timeout 1m"]
)
def test_a_refusal_with_a_timeout_names_wait(node, line):
    message = said(node, line, 75)
    assert "use --wait" in message
    assert ("use --max-time" in message) == ("exec" in line)


def test_a_timeout_is_explained_on_a_terminal(node):
    assert "use --max-time" in said_on_a_terminal(node, "exec free --timeout 1m -- true")


def test_a_correct_timeout_gets_no_hint(node):
    assert said(node, "exec free --timeout 1m -- true", 0) == ""
    assert said(node, "exec held --timeout 1m --skip-ok --quiet -- true", 0) == ""
    assert "--wait" not in said(node, "exec held --timeout 1m --wait 10ms -- true", 75)
    assert "--wait" not in said(node, "exec held true --timeout 1m", 75)


@pytest.mark.parametrize("ttl", ["0", "0s", "-1"])
def test_a_ttl_of_zero_gets_a_warning(node, ttl):
    for command in "acquire --print token", "renew":
        assert "not forever" in said(node, f"{command} zero --owner me --ttl {ttl}", 0)
        assert "warning" not in said(node, f"{command} zero --owner me", 0)
    assert "not forever" in said_on_a_terminal(node, f"exec free --ttl {ttl} -- true")
    assert said(node, f"exec free --ttl {ttl} -- true", 0) == ""


def test_a_ttl_of_forever_names_exec(node):
    assert "lockstead exec" in said(node, "acquire free --ttl forever", 2)


@pytest.mark.parametrize("lock", [{"name": "negative"}, {"any_of": ["pool/1", "pool/2"]}])
def test_a_negative_ttl_gets_a_warning_in_the_grant(node, lock):
    grant = node.ok("/v1/locks/acquire", {**lock, "ttl_ms": -1})
    assert grant["ttl_ms"] == 30_000
    assert "not forever" in grant["warnings"][0]
    assert "warnings" not in node.ok("/v1/locks/acquire", {"name": "default", "owner": "me", "ttl_ms": 0})


@pytest.mark.parametrize("line", ["get a", "acquire a", "exec a -- true", "status", "watch a"])
def test_without_a_node_dev_and_the_endpoints_are_named(node, line):
    message = said(node, f"--endpoints 127.0.0.1:{free_port()} --timeout 200ms {line}", 69)
    assert "lockstead dev" in message
    assert "LOCKSTEAD_ENDPOINTS" in message


@pytest.mark.parametrize(
    ("line", "code", "step"),
    [
        ("release held --force", 2, "lockstead break NAME"),
        ("release -f held", 2, "lockstead break NAME"),
        ("release held --fence=42", 2, "lockstead break NAME"),
        ("acquire held --force", 2, "lockstead break NAME"),
        ("release held abc", 2, "LOCKSTEAD_TOKEN"),
        ("break held", 2, "lockstead get NAME"),
        ("break held 42", 2, "lockstead get NAME"),
        ("break held --reason stuck", 2, "lockstead get NAME"),
        ("exec free --zone UTC --schedule 0 3 * * * -- true", 2, "put it in quotes"),
        ("job next 0 3 * * *", 2, "put it in quotes"),
        ("exec free -- 'a | b'", 127, "sh -c"),
        ("exec free -- 'echo hello'", 127, "sh -c"),
        ("exec free -- A=1 true", 127, "sh -c"),
        ("exec free -- source job.sh", 127, "sh -c"),
    ],
)
def test_a_wrong_line_names_the_next_step(node, line, code, step):
    assert step in said(node, line, code)


def test_other_mistakes_get_no_false_advice(node):
    assert "sh -c" not in said(node, "exec free -- no-such-program 'a | b'", 127)
    assert "quotes" not in said(node, "job next '0 3 * *' --zone UTC", 2)
    assert "break" not in said(node, "release held --tokn a", 2)


def test_a_discarded_token_names_owner(node):
    line = [node.binary, "acquire", "discarded"]
    options = {"env": node.environment(), "stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE, "timeout": 60}
    refused = subprocess.run(line, check=False, **options)
    assert refused.returncode == 2
    assert b"--owner" in refused.stderr
    subprocess.run([*line, "--owner=me"], check=True, **options)


def test_a_second_acquire_of_an_owner_names_both_ways_on(node):
    said(node, "acquire twice --owner me", 0)
    message = said(node, "acquire twice --owner me", 75)
    assert "owner" in message
    assert "--print token" in message


@pytest.mark.parametrize("line", ["acquire restarted --newest 3", "exec restarted --newest 3 --skip-ok -- true"])
def test_a_restarted_numbering_is_not_called_outdated(node, line):
    said(node, "exec restarted --newest 1042 -- true", 0)
    message = said(node, line, 75)
    assert "sequence reset" in message
    assert "--sequence" not in message


def test_a_file_lock_refuses_newest_by_its_name(node, tmp_path):
    assert "--newest needs a cluster" in said(node, f"exec a --endpoints file://{tmp_path} --newest 7 -- true", 2)


def test_dev_ends_with_the_address_of_the_page(program):
    line = [program, "dev", "--nodes=1", "--port=0", "--exit-with-parent"]
    with subprocess.Popen(line, stdout=subprocess.PIPE, text=True) as dev:
        try:
            assert "END\n" in dev.stdout
        finally:
            dev.terminate()
        assert "/ui\n" in dev.stdout.read()
