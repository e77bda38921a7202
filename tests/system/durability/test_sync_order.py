"""A cluster under strace syncs its journal before each vote, acknowledgement of an append, and HTTP 200.

Three nodes grant, renew and release locks. Then the leader is killed, and the other two elect one and do the same.
sync_order.py judges the traces.
"""

import re
from collections import Counter
from pathlib import Path

import pytest

from tests.support.cluster import Cluster, Node
from tests.support.expect import PATIENCE, eventually
from tests.support.tools import AS_ROOT, Debian
from tests.system.durability.sync_order import STRACE_OPTIONS, WITH_THREE_NODES, WITH_TWO_NODES, Response, judge

pytestmark = pytest.mark.needs(AS_ROOT, Debian("strace"))

LOCKS = 20
# There are two followers, and then one. Every third lock has one request, and the others have two.
RESPONSES_MIN = Counter({"append": 60, "vote": 1, "200": 33})
# Patterns in the lines of a trace, and their replacements.
DOCTORINGS = {
    "no_sync": {r"^.*fdatasync.*\n": ""},
    "syncs_never_return": {r"(fdatasync\([^)\n]*)\).*": r"\1 <unfinished ...>", r"^.*fdatasync resumed.*\n": ""},
    "syncs_fail": {r"(fdatasync.*)= 0$": r"\1= -1 EIO (Input/output error)"},
    "no_write": {r"^.*pwrite64.*\n": ""},
}


@pytest.fixture(scope="module")
def traces(program: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[Node, str]:
    return trace_a_failover(program, tmp_path_factory.mktemp("sync-order"), variables={})


@pytest.mark.parametrize("rule", RESPONSES_MIN)
def test_the_journal_is_synced_before_each_response(traces, rule):
    unsynced = [response for response in responses_in(traces) if response.rule == rule and not response.was_synced]
    assert unsynced == []


@pytest.mark.parametrize("doctoring", DOCTORINGS)
def test_the_checker_rejects_every_response_in_a_doctored_trace(traces, doctoring):
    doctored = traces
    for pattern, replacement in DOCTORINGS[doctoring].items():
        doctored = {node: re.sub(pattern, replacement, trace, flags=re.MULTILINE) for node, trace in doctored.items()}
    responses = responses_in(doctored)
    assert count_by_rule(responses) == count_by_rule(responses_in(traces))
    assert [response for response in responses if response.was_synced] == []


def test_the_checker_finds_the_bug_no_sync(program, tmp_path):
    responses = responses_in(trace_a_failover(program, tmp_path, variables={"LOCKSTEAD_BUG": "no-sync"}))
    broken_rules = {response.rule for response in responses if not response.was_synced}
    assert broken_rules == set(RESPONSES_MIN), "only a debug build has the planted bugs"


def trace_a_failover(program: Path, folder: Path, variables: dict[str, str]) -> dict[Node, str]:
    def prepare(node: Node) -> None:
        # With -D the node, and not strace, is the child of this process.
        node.under = ["strace", "-D", "--seccomp-bpf", *STRACE_OPTIONS, "-o", folder / f"trace-{node.id}"]
        node.variables |= variables

    print(f"The traces are in {folder}")
    # strace slows the nodes down, and only the kill should cause an election.
    with Cluster(3, program, folder / "cluster", options=["--election-ms=4500"], prepare=prepare) as cluster:
        first = cluster.leader()
        use_locks(first, WITH_THREE_NODES)
        first.kill()
        eventually("another node leads", lambda: cluster.leader() is not first, PATIENCE)
        use_locks(cluster.leader(), WITH_TWO_NODES)
        for node in cluster.nodes:
            node.terminate()
    return {node: (folder / f"trace-{node.id}").read_text() for node in cluster.nodes}


def use_locks(leader: Node, prefix: str) -> None:
    for number in range(1, LOCKS + 1):
        name = f"{prefix}{number}"
        token = leader.output(leader.binary, "acquire", name).strip()
        if verb := (None, "release", "renew")[number % 3]:
            leader.output(leader.binary, verb, name, "--token", token)


def responses_in(traces: dict[Node, str]) -> list[Response]:
    responses = [response for node, trace in traces.items() for response in judge(node, trace)]
    assert count_by_rule(responses) >= RESPONSES_MIN, "too few to mean anything: does the checker understand the trace?"
    return responses


def count_by_rule(responses: list[Response]) -> Counter[str]:
    return Counter(response.rule for response in responses)
