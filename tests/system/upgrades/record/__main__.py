"""Records what a release stores and answers, for tests/rust/cli/releases. Run it once per release."""

import argparse
import json
import re
import subprocess
import tarfile
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.support.cluster import Certificates, Node
from tests.support.expect import PATIENCE, eventually, require
from tests.system.upgrades.raw_redis import ask_redis
from tests.system.upgrades.record import jobs, keys, locks, owners
from tests.system.upgrades.record.calls import DAY_MS, Commands, Json, Request, Requests


@dataclass
class Stored:
    """The requests that show what a cluster has stored, and the secrets of its API keys."""

    requests: Requests
    commands: Commands
    secrets: dict[str, str]


def main() -> None:
    parser = argparse.ArgumentParser(prog=f"python3 -m {__package__}", description=__doc__)
    parser.add_argument("binary", type=Path, help="the release's binary")
    parser.add_argument("folder", type=Path, help="tests/releases/<commit>")
    args = parser.parse_args()
    if (args.folder / "files.tar.gz").exists():
        parser.error("this release is recorded already, and its files never change")
    args.folder.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as home:
        record(args.binary.resolve(), args.folder, Path(home))


def record(binary: Path, out: Path, home: Path) -> None:
    (out.parent / "options.txt").write_text("".join(f"{line}\n" for line in dict.fromkeys(options(binary))))
    *nodes, removed = plan(binary, home)
    first = nodes[0]
    start(nodes)
    start([removed])
    first.output(binary, "member", "remove", "4")
    removed.must_exit(12)

    stored = store(nodes)
    stored.requests += [("/v1/admin/members", {"id": 4, "peer": removed.peer_address, "api": removed.address})]
    stored.requests += [("/v1/admin/members/2/promote", {}), ("/v1/admin/snapshot", {}), ("/v1/admin/cluster", None)]
    stored.requests += [("/readyz", None), ("/livez", None)]
    (home / "locks").mkdir()
    subprocess.check_call([binary, "exec", "jobs/né", f"--endpoints=file://{home}/locks", "--", "true"])
    facts: Json = {f"{name}_key": stored.secrets[name] for name in ("full", "newcomer")}
    facts["key"] = stored.secrets["operator"]
    facts["level"] = first.ok("/v1/admin/upgrade")["level"]
    facts["backup"] = json.loads(first.output(binary, "backup", "save", home / "backup", "--json"))
    # The tests compare this with `backup inspect`, which can't know the age.
    del facts["backup"]["age_ms"]

    for node in nodes:
        node.kill()
    with tarfile.open(out / "files.tar.gz", "x:gz") as archive:
        for path in sorted(home.iterdir()):
            if path.suffix != ".log" and path.name != "d4":
                archive.add(path, path.name)
    facts["killed_pid"] = first.process.pid
    facts["nodes"] = [
        {"id": it.id, "api": it.address, "peer": it.peer_address, "options": it.options, "variables": it.variables}
        for it in nodes
    ]

    # The release itself shows what a restart from these files has to answer.
    start(nodes)
    first.lead()
    facts |= responses(first, stored)
    (out / "cluster.json").write_text(json.dumps(facts, indent=1) + "\n")
    metrics = re.findall(r"^# TYPE (.*\n)", first.ok("/metrics"), re.MULTILINE)
    (out / "metrics.txt").write_text("".join(sorted(metrics)))
    for node in nodes:
        node.kill()


def options(binary: Path, command: tuple[str, ...] = ()) -> Iterator[str]:
    """A line for each option: its command, its name, and its variable if it has one."""
    text = subprocess.check_output([binary, *command, "--help"], text=True)
    for short, long, about in re.findall(r"^  (?:(-\w), |    )(--[\w-]+)(.*(?:\n {8,}.*|\n$)*)", text, re.MULTILINE):
        yield " ".join([*command, long, *re.findall(r"\[env:\s+(\w+)", about)])
        if short not in ("", "-h"):
            yield " ".join([*command, short])
    for name in re.findall(r"^  ([a-z][a-z-]*)  ", text.split("\nOptions:")[0], re.MULTILINE):
        if name != "help":
            yield from options(binary, (*command, name))


def plan(binary: Path, home: Path) -> list[Node]:
    """Four nodes. The first gets its timing by an option, the second by a variable, the third from a file."""
    certificates = Certificates(binary, home / "certs")
    # Below the ports that tests use.
    nodes = [Node(number, binary, home, certificates, (17_400 + number, 17_500 + number)) for number in (1, 2, 3, 4)]
    founders = ",".join(node.address for node in nodes[:3])
    for node in nodes:
        # The tests unpack the files elsewhere, and expect these names.
        node.cwd = home
        node.data_dir = Path(f"d{node.id}")
        node.options = [f"--node-id={node.id}", f"--join={founders}", "--bootstrap", f"--jobs-max={keys.RECORDS_MAX}"]
    nodes[0].options += ["--election-ms=1500", "--redis-listen=127.0.0.1:0"]
    nodes[1].variables = {"LOCKSTEAD_ELECTION_MS": "1500"}
    (home / "3.toml").write_text("election_ms = 1500\n")
    nodes[2].options.append("--config=3.toml")
    return nodes


def start(nodes: list[Node]) -> None:
    for node in nodes:
        node.start()
    for node in nodes:
        node.ok("/readyz")


def store(nodes: list[Node]) -> Stored:
    """Stores most kinds of state twice: before a snapshot, and afterwards, so that only the log has it."""
    first = nodes[0]
    operator = keys.new_key(first, "operator", "--allow=admin:*")
    team = keys.new_key(first, "team", "--allow=acquire:team/*")
    secrets = {"operator": operator, "team": team, "full": keys.store_full_key(first)}
    # The list comes before any request that might change a key, because the tests also expect it of the backup.
    stored = Stored([("/v1/admin/keys", None)], locks.store_redis_lock(first, operator), secrets)
    stored.requests += locks.store_timed_pause(first)
    stored.requests += locks.store_terms(first) + jobs.store_jobs(first) + locks.store_state_lock(first)
    store_in("snapshot", first, stored)
    stored.requests += locks.store_locks(nodes)

    # A node saves its history when it stops. What comes afterwards is only in the log.
    for node in nodes:
        node.shut_down()
    start(nodes)
    store_in("log", first, stored)
    stored.requests += locks.store_holds_of_level_4(first, "level-4/held/")
    # The operator fills the limits, and the team takes its share of their reserves.
    keys.fill_limits(first, operator, "filler/")
    keys.fill_limits(first, team, "team/reserve/")
    secrets["newcomer"] = keys.new_key(first, "newcomer", "--allow=acquire:newcomer/*")
    stored.requests += locks.store_cooldown_and_done(first)
    return stored


def store_in(place: str, node: Node, stored: Stored) -> None:
    """Adds the state that is stored twice. `place` is "snapshot" or "log"."""
    requests, commands = store_level_3(node, stored.secrets["operator"], f"{place}/")
    stored.requests += requests
    stored.commands += commands
    stored.requests += store_level_4(node, f"level-4/{place}/")
    stored.requests += store_level_6(node, f"level-6/{place}/")
    keys.store_own_records(node, stored.secrets["team"], f"team/{place}/")
    stored.requests += keys.store_key_without_secret(node, place) + keys.store_key_without_limit(node, place)
    stored.secrets[f"changed-{place}"] = keys.store_changed_key(node, place)


def store_level_3(node: Node, key: str, prefix: str) -> tuple[Requests, Commands]:
    """Jobs, a pool, Redisson's hold, and their history."""
    jobs.store_failures(node, prefix)
    changes = jobs.store_job_settings(node, prefix) + locks.store_pool(node, prefix)
    ended = [("SET", f"{prefix}deleted", "a value", "NX", "PX", str(DAY_MS)), ("DEL", f"{prefix}deleted")]
    require([ask_redis(node, key, *command) for command in ended] == ["+OK\r\n", ":1\r\n"], "SET or DEL failed")
    reads: Requests = [(f"/v1/{what}?prefix={prefix}", None) for what in ("jobs", "locks/history")]
    return reads + changes, locks.store_redisson_hold(node, key, prefix)


def store_level_4(node: Node, prefix: str) -> Requests:
    """All that level 4 stores without a hold."""
    locks.store_ends(node, prefix)
    jobs.store_missed_periods(node, prefix)
    refused = locks.store_notes(node, prefix)
    reads: Requests = [(f"/v1/{what}?prefix={prefix}", None) for what in ("jobs", "locks/history")]
    reads += [(f"/v1/locks/list?has={note}&prefix={prefix}", None) for note in ("pause", "sequence")]
    return reads + refused


def store_level_6(node: Node, prefix: str) -> Requests:
    """Steps, use numbers, and the sequence numbers of owners."""
    return [
        *owners.store_ended_pipelines(node, f"{prefix}ended/"),
        *owners.store_running_steps(node, f"{prefix}running"),
        *owners.store_released_hold(node, f"{prefix}released"),
        *owners.store_uses(node, f"{prefix}used-by-owner", {"owner": owners.OWNER}),
        *owners.store_uses(node, f"{prefix}used-by-id", {"request_id": f"a-used-id-of-{prefix}"}),
        *owners.store_pipeline(node, f"{prefix}waited"),
    ]


def responses(node: Node, stored: Stored) -> Json:
    """The parts of cluster.json that a replay compares."""
    calls = [
        dict(zip(("path", "body", "method"), request, strict=False))
        | dict(zip(("status", "answer"), lasting_response(node, request), strict=True))
        for request in stored.requests
    ]
    calls += keys.calls_of_team(node, stored.secrets["team"])
    for place in "snapshot", "log":
        calls += keys.calls_of_changed_key(node, stored.secrets[f"changed-{place}"], place)
    operator = stored.secrets["operator"]
    redis = [{"command": command, "reply": ask_redis(node, operator, *command)} for command in stored.commands]
    return {"calls": calls, "redis": redis, "waits": locks.waits_in_history(node)}


def lasting_response(node: Node, request: Request) -> tuple[int, Any]:
    """On a busy machine the status reports trouble that passes. A test could not get that response again."""

    def untroubled() -> tuple[int, Any] | None:
        status, answer = node.insist(*request)
        is_troubled = request[0] == "/v1/admin/cluster" and answer.keys() & {"overload", "unhealthy"}
        return None if is_troubled else (status, answer)

    return eventually("the cluster has no trouble", untroubled, PATIENCE)


if __name__ == "__main__":
    main()
