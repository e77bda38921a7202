"""Applications in real servers share locks, while each server is reloaded and the leader is killed.

For `GET /?name=N&seconds=S`, an application holds the lock N for S seconds, with a TTL of 5 s. It appends a line to the
journal when that work begins, when it ends, and for each error.
"""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import NamedTuple

import pytest

from tests.clients.servers.servers import APPS, TOOLS, all_servers, gunicorn
from tests.support.expect import PATIENCE, eventually
from tests.support.ports import LOOPBACK
from tests.support.product import under_test
from tests.support.real_redis import real_redis


class Line(NamedTuple):
    event: str
    server: str
    pid: str
    lock: str
    detail: str


def parse(journal):
    """The last line may be incomplete."""
    return [Line(*line.split(" ", 4)) for line in journal.split("\n")[:-1]]


def violations(lines):
    """A failover is shorter than the TTL and the wait, so it excuses no error."""
    holders = {}
    fences = {}
    for line in lines:
        if line.event == "error":
            yield f"an error: {line}"
        elif line.event == "end":
            holders.pop(line.lock, None)
        elif line.event == "begin":
            if line.lock in holders:
                yield f"two holders: {holders[line.lock]} and {line}"
            if int(line.detail) <= fences.get(line.lock, 0):
                yield f"a fencing token that does not rise: {line}"
            holders[line.lock] = line
            fences[line.lock] = int(line.detail)


@pytest.mark.parametrize(
    ("journal", "found"),
    [
        ("begin a 1 x 7,begin b 2 y 8,end a 1 x 7,begin b 2 x 9,", []),
        ("begin a 1 x 7,begin b 2 x 8,", ["two holders"]),
        ("begin a 1 x 7,end a 1 x 7,begin a 2 x 7,", ["a fencing token that does not rise"]),
        ("error a 1 x the lock was lost,", ["an error"]),
    ],
)
def test_the_judge_finds_each_violation(journal, found):
    assert [text.partition(":")[0] for text in violations(parse(journal.replace(",", "\n")))] == found


def until_all_have_worked(servers, journal, but_not_in=()):
    """Each has had the common lock, and has outlasted the TTL of its own one."""
    before = len(parse(journal.read_text()))
    for server in servers:

        def has_worked(name=server.name):
            lines = parse(journal.read_text())
            assert list(violations(lines)) == []
            ends = [line for line in lines[before:] if line.event == "end" and line.pid not in but_not_in]
            return {"common", name} <= {line.lock for line in ends if line.server == name}

        eventually(f"{server.name} works", has_worked, 2 * PATIENCE)


def keep_asking(server, query, is_over):
    while not is_over.wait(0.1):
        server.ask(query)


@pytest.mark.full
@pytest.mark.needs(*TOOLS)
def test_servers_share_locks_through_their_reloads_and_a_failover(cluster, tmp_path, monkeypatch):
    journal = tmp_path / "journal"
    journal.touch()
    scheduler = cluster.hold("scheduler")
    is_over = threading.Event()
    with ExitStack() as stack:
        clients = under_test().clients
        variables = {
            "BROKER": f"redis://{LOOPBACK}:{stack.enter_context(real_redis(tmp_path))}",
            "CLIENTS": clients,
            "JOURNAL": journal,
            "LOCKSTEAD_ENDPOINTS": cluster.endpoints,
            "PYTHONPATH": f"{APPS}:{clients}/python",
            "RUBYLIB": clients / "ruby/lib",
        }
        for name, value in variables.items():
            monkeypatch.setenv(name, str(value))
        monkeypatch.chdir(tmp_path)
        threads = stack.enter_context(ThreadPoolExecutor(64))
        front = stack.enter_context(gunicorn("front", "--workers=3", "--timeout=120", "tasks:wsgi"))
        servers = [stack.enter_context(server) for server in all_servers(tmp_path, front)]
        stack.callback(is_over.set)
        callers = [
            threads.submit(keep_asking, server, query, is_over)
            for server in servers
            for query in [*["name=common&seconds=0.01"] * 2, f"name={server.name}&seconds=6"]
        ]
        until_all_have_worked(servers, journal)

        old_processes = {line.pid for line in parse(journal.read_text())}
        list(threads.map(lambda server: server.reload(), servers))
        until_all_have_worked(servers, journal, but_not_in=old_processes)

        cluster.leader().kill()
        until_all_have_worked(servers, journal)
        cluster.release(scheduler)
        until_all_have_worked(servers, journal)
        is_over.set()
        for caller in callers:
            caller.result()
        eventually("the tasks in the background have ended", lambda: cluster.ask("/v1/locks/list")["locks"] == [])

    lines = parse(journal.read_text())
    assert list(violations(lines)) == []
    assert [line.event for line in lines if line.lock == "scheduler" and line.event != "forked"] == ["begin", "end"]
