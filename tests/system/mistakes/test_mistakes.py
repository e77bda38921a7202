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
