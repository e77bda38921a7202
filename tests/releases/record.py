#!/usr/bin/env python3
"""Records what a release stores and answers, for tests/cli/releases. Run it once per release."""

import argparse
import json
import re
import subprocess
import tarfile
import tempfile
from pathlib import Path

from nodes import Certificates, Node, require

DAY_MS = 86_400_000
ACQUIRE, RENEW, RELEASE = (f"/v1/locks/{call}" for call in ("acquire", "renew", "release"))


def options(binary, command=()):
    """A line for each option: its command, its name, and its variable if it has one."""
    text = subprocess.check_output([binary, *command, "--help"], text=True)
    for short, long, about in re.findall(r"^  (?:(-\w), |    )(--[\w-]+)(.*(?:\n {8,}.*|\n$)*)", text, re.MULTILINE):
        yield " ".join([*command, long, *re.findall(r"\[env:\s+(\w+)", about)])
        if short not in ("", "-h"):
            yield " ".join([*command, short])
    for name in re.findall(r"^  ([a-z][a-z-]*)  ", text.split("\nOptions:")[0], re.MULTILINE):
        if name != "help":
            yield from options(binary, (*command, name))


def plan(home, certificates, is_first):
    """Four nodes. The first gets its timing by options, the second by variables, the third from a file."""
    # Below the ports that tests use.
    nodes = [Node(number, home, certificates, (17_400 + number, 17_500 + number)) for number in (1, 2, 3, 4)]
    for node in nodes:
        listed = [other.api for other in nodes[:3] if other is not node or not is_first]
        node.options += [f"--join={','.join(listed)}"] + ["--bootstrap"] * (node.id == 1 or not is_first)
    timing = (
        {"heartbeat_ms": 200, "election_min_ms": 500, "election_max_ms": 750} if is_first else {"election_ms": 1500}
    )
    nodes[0].options += [f"--{name.replace('_', '-')}={value}" for name, value in timing.items()]
    nodes[1].variables = {f"LOCKSTEAD_{name.upper()}": str(value) for name, value in timing.items()}
    (home / "3.toml").write_text("".join(f"{name} = {value}\n" for name, value in timing.items()))
    nodes[2].options.append("--config=3.toml")
    return nodes


def start(nodes, binary):
    for node in nodes:
        node.start(binary)
    for node in nodes:
        node.ok("/readyz")


def store_locks(nodes):
    """Takes locks before and after a snapshot. Returns the requests that show them."""
    labelled = {"name": "jobs/né", "owner": "web-3", "request_id": "a-request-id-of-web-3", "metadata": {"why": "test"}}
    labelled["ttl_ms"] = DAY_MS
    before = nodes[0].ok(ACQUIRE, labelled)
    for node in nodes:
        node.ok("/v1/admin/snapshot", {})
    after, released = (nodes[0].ok(ACQUIRE, {"name": name, "ttl_ms": DAY_MS}) for name in ("plain", "released"))
    nodes[0].ok(RELEASE, {"name": "released", "token": released["token"]})
    return [
        *((f"/v1/locks/get?name={name}", None) for name in ("jobs/n%C3%A9", "plain", "released")),
        ("/v1/locks/get?name=plain&consistency=stale", None),
        (ACQUIRE, labelled),
        (ACQUIRE, {"name": "plain"}),
        (ACQUIRE, {"name": "plain", "ttl_ms": 1}),
        *((RENEW, {"name": it["name"], "token": it["token"], "ttl_ms": DAY_MS}) for it in (before, after, released)),
        (RENEW, {"name": "jobs/né", "owner": "web-3", "ttl_ms": DAY_MS}),
        (RELEASE, {"name": "plain", "token": after["token"]}),
    ]


def store_cooldown_and_done(node):
    broken, done = (node.ok(ACQUIRE, {"name": name, "ttl_ms": DAY_MS, "delay_ms": 500}) for name in ("broken", "done"))
    breaking = {"name": "broken", "fence": broken["fence"], "reason": "it hangs"}
    node.ok("/v1/admin/locks/break", breaking)
    node.ok(RENEW, {"name": "done", "token": done["token"], "done": True})
    return [
        ("/v1/locks/list", None),
        ("/v1/locks/waiting", None),
        (f"/v1/locks/check?name=done&fence={done['fence']}", None),
        (ACQUIRE, {"name": "broken"}),
        (ACQUIRE, {"name": "done", "unless_done": True}),
        ("/v1/admin/locks/break", breaking),
        ("/v1/admin/keys", None),
    ]


def store_terms(node):
    """Readers, a semaphore and several locks at once."""
    asked = [{"name": "readers", "mode": "shared"}, {"name": "readers", "mode": "shared", "owner": "web-3"}]
    asked += [{"name": "semaphore", "limit": 4, "permits": 3}, {"names": ["set/b", "set/a"], "metadata": {"a": "b"}}]
    *_, several = (node.ok(ACQUIRE, body | {"ttl_ms": DAY_MS}) for body in asked)
    return [
        *((f"/v1/locks/get?name={name}", None) for name in ("readers", "semaphore", "set/a", "set/b")),
        (ACQUIRE, {"name": "readers"}),
        (ACQUIRE, {"name": "semaphore", "limit": 4, "permits": 2}),
        (ACQUIRE, {"names": ["set/c", "set/a"]}),
        (RENEW, {"name": "set/a", "token": several["token"], "ttl_ms": DAY_MS}),
        (RELEASE, {"name": "set/b", "token": several["token"]}),
        ("/v1/locks/get?name=set/a", None),
    ]


def store_jobs(node):
    """A job that has succeeded, one that has failed, and one that runs."""
    due = {"schedule": "0 3 * * *", "zone": "Europe/Berlin", "at": "2026-01-15T02:00:01Z", "ttl_ms": DAY_MS}
    runs = {
        result: node.ok(ACQUIRE, due | {"name": f"nightly/{result}", "metadata": {"host": "web-3"}})
        for result in ("done", "failed", "running")
    }
    for result in "done", "failed":
        node.ok(RELEASE, {"name": f"nightly/{result}", "token": runs[result]["token"], "result": result})
    return [
        *((f"/v1/jobs/get?name=nightly/{result}", None) for result in runs),
        ("/v1/jobs", None),
        *((ACQUIRE, due | {"name": f"nightly/{result}"}) for result in ("done", "running")),
        (ACQUIRE, due | {"name": "nightly/done", "zone": "Asia/Tokyo"}),
        (RELEASE, {"name": "nightly/running", "token": runs["running"]["token"], "result": "done"}),
    ]


def store_state_lock(node):
    path, run = "/v1/terraform?name=tf/prod", {"ID": "a-run", "Who": "ann@büro"}
    node.ok(path, run, "LOCK")
    return [(path, run, "LOCK"), (path, {"ID": "another"}, "LOCK"), (path, run, "UNLOCK")]


def store_redis_lock(node, key):
    """Returns the commands that show it."""
    require(node.redis(key, "SET", "redis/lock", "a value", "NX", "PX", str(DAY_MS)) == "+OK\r\n", "SET failed")
    return [("GET", "redis/lock"), ("SET", "redis/lock", "another", "NX", "PX", "1000"), ("DEL", "redis/lock")]


def record(binary, out, home):
    lines = list(dict.fromkeys(options(binary)))
    (out / "options.txt").write_text("".join(f"{line}\n" for line in lines))
    # The first release has no TLS, keys, cooldowns or `exec`.
    is_first = "cert --help" not in lines
    *nodes, removed = plan(home, None if is_first else Certificates(binary, home / "certs"), is_first)
    first, has_level_2 = nodes[0], "job --help" in lines
    first.options += ["--redis-listen=127.0.0.1:0"] * has_level_2
    start(nodes, binary)
    start([removed], binary)
    first.output(binary, "member", "remove", "4")
    removed.must_exit(12)
    key = None if is_first else first.output(binary, "key", "new", "operator", "--allow", "admin:*").strip()
    # Before the snapshot, so that it has the records of the jobs.
    commands = store_redis_lock(first, key) if has_level_2 else []
    of_level_2 = store_terms(first) + store_jobs(first) + store_state_lock(first) if has_level_2 else []
    requests = store_locks(nodes)
    if not is_first:
        requests += store_cooldown_and_done(first)
        (home / "locks").mkdir()
        subprocess.check_call([binary, "exec", "jobs/né", f"--endpoints=file://{home}/locks", "--", "true"])
    requests += of_level_2
    requests += [("/v1/admin/members", {"id": 4, "peer": removed.peer, "api": removed.api})]
    requests += [("/v1/admin/members/2/promote", {}), ("/v1/admin/snapshot", {}), ("/v1/admin/cluster", None)]
    requests += [("/readyz", None), ("/livez", None)]
    backup = json.loads(first.output(binary, "backup", "save", home / "backup", "--json"))
    for node in nodes:
        node.kill()
    with tarfile.open(out / "files.tar.gz", "x:gz") as archive:
        for path in sorted(home.iterdir()):
            if path.suffix != ".log" and path.name != "d4":
                archive.add(path, path.name)
    facts = {"key": key, "backup": backup, "killed_pid": first.process.pid}
    facts["nodes"] = [{name: vars(it)[name] for name in ("id", "api", "peer", "options", "variables")} for it in nodes]

    # The release itself shows what a restart from these files has to answer.
    start(nodes, binary)
    first.lead()
    facts["calls"] = [
        dict(zip(("path", "body", "method"), request, strict=False))
        | dict(zip(("status", "answer"), first.insist(*request), strict=True))
        for request in requests
    ]
    facts["redis"] = [{"command": command, "reply": first.redis(key, *command)} for command in commands]
    (out / "cluster.json").write_text(json.dumps(facts, indent=1) + "\n")
    metrics = re.findall(r"^# TYPE (.*\n)", first.ok("/metrics"), re.MULTILINE)
    (out / "metrics.txt").write_text("".join(sorted(metrics)))
    for node in nodes:
        node.kill()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="the release's binary")
    parser.add_argument("folder", type=Path, help="tests/releases/<commit>")
    args = parser.parse_args()
    if (args.folder / "files.tar.gz").exists():
        parser.error("this release is recorded already, and its files never change")
    args.folder.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as home:
        record(args.binary.resolve(), args.folder, Path(home))


if __name__ == "__main__":
    main()
