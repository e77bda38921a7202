"""Records what a release stores and answers, for tests/rust/cli/releases. Run it once per release."""

import argparse
import json
import re
import subprocess
import tarfile
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path
from typing import Any

from tests.support.cluster import Certificates, Node
from tests.support.expect import PATIENCE, eventually, require
from tests.support.redisson_clients import LOCK, UNLOCK
from tests.system.upgrades.raw_http import ask_with, bearer
from tests.system.upgrades.raw_redis import ask_redis

DAY_MS = 86_400_000
ACQUIRE, RENEW, RELEASE = (f"/v1/locks/{call}" for call in ("acquire", "renew", "release"))
DECLARE, PAUSE, RESUME = "/v1/jobs/declare", "/v1/admin/jobs/pause", "/v1/admin/jobs/resume"
CANCEL = "/v1/locks/cancel"
PAUSE_LOCK = "/v1/admin/locks/pause"
NIGHTLY = {"schedule": "0 3 * * *", "zone": "UTC"}
# The limit on job records and on sequence numbers, from level 5 on. Each has a reserve of 10.
RECORDS_MAX = 50

Json = dict[str, Any]
Requests = list[tuple[str, Json | None]]
Commands = list[tuple[str, ...]]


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


def version(binary: Path) -> tuple[int, int]:
    major, minor = re.search(r"(\d+)\.(\d+)", subprocess.check_output([binary, "--version"], text=True)).groups()
    return int(major), int(minor)


def plan(binary, home, certificates, is_first):
    """Four nodes. The first gets its timing by options, the second by variables, the third from a file."""
    # Below the ports that tests use.
    nodes = [Node(number, binary, home, certificates, (17_400 + number, 17_500 + number)) for number in (1, 2, 3, 4)]
    for node in nodes:
        # The tests unpack the files elsewhere, and expect these names.
        node.cwd = home
        node.data_dir = Path(f"d{node.id}")
        node.options = [f"--node-id={node.id}"]
        listed = [other.address for other in nodes[:3] if other is not node or not is_first]
        node.options += [f"--join={','.join(listed)}"] + ["--bootstrap"] * (node.id == 1 or not is_first)
    timing = (
        {"heartbeat_ms": 200, "election_min_ms": 500, "election_max_ms": 750} if is_first else {"election_ms": 1500}
    )
    nodes[0].options += [f"--{name.replace('_', '-')}={value}" for name, value in timing.items()]
    nodes[1].variables = {f"LOCKSTEAD_{name.upper()}": str(value) for name, value in timing.items()}
    (home / "3.toml").write_text("".join(f"{name} = {value}\n" for name, value in timing.items()))
    nodes[2].options.append("--config=3.toml")
    return nodes


def start(nodes):
    for node in nodes:
        node.start()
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
        ("/v1/jobs?prefix=nightly/", None),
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
    require(ask_redis(node, key, "SET", "redis/lock", "a value", "NX", "PX", str(DAY_MS)) == "+OK\r\n", "SET failed")
    return [("GET", "redis/lock"), ("SET", "redis/lock", "another", "NX", "PX", "1000"), ("DEL", "redis/lock")]


def run_job(node: Node, name: str, due: Json, **end: object) -> None:
    run = node.ok(ACQUIRE, due | {"name": name, "metadata": {"host": "web-3"}})
    node.ok(RELEASE, {"name": name, "token": run["token"], **end})


def store_failures(node: Node, prefix: str) -> None:
    """A failed job for each cause."""
    run_job(node, f"{prefix}exit-code", NIGHTLY, result="failed", exit_code=3)
    run_job(node, f"{prefix}timed-out", NIGHTLY, result="timed_out")
    run = node.ok(ACQUIRE, NIGHTLY | {"name": f"{prefix}broken"})
    breaking = {"name": run["name"], "fence": run["fence"], "reason": "it hangs", "holder_is_dead": True}
    node.ok("/v1/admin/locks/break", breaking)
    node.ok(ACQUIRE, NIGHTLY | {"name": f"{prefix}expired", "ttl_ms": 1_000})
    eventually("the run expires", lambda: node.ok(f"/v1/jobs/get?name={prefix}expired")["last_failure"], PATIENCE)


def store_job_settings(node: Node, prefix: str) -> Requests:
    """Declared, paused and resumed jobs. The resumed one has missed only a period that began during its pause."""
    node.ok(DECLARE, NIGHTLY | {"name": f"{prefix}declared"})
    node.ok(DECLARE, NIGHTLY | {"name": f"{prefix}own-limit", "overdue_after_ms": 90_000})
    begins = int(time.time()) + 10
    soon = {"schedule": time.strftime("%S %M %H * * *", time.gmtime(begins))}
    for name, due in (f"{prefix}paused", NIGHTLY), (f"{prefix}resumed", soon):
        run_job(node, name, due, result="done")
        node.ok(PAUSE, {"name": name, "reason": "the database is being moved"})
    require(time.time() < begins - 1, "the pause came too late: try again on an idle machine")
    time.sleep(begins + 1 - time.time())
    node.ok(RESUME, {"name": f"{prefix}resumed"})
    return [
        (ACQUIRE, NIGHTLY | {"name": f"{prefix}paused", "at": "2026-01-15T03:00:01Z"}),
        (DECLARE, NIGHTLY | {"name": f"{prefix}declared"}),
        (RESUME, {"name": f"{prefix}paused"}),
    ]


def store_misjudged_jobs(node: Node) -> None:
    """Records that 0.3.0 gets wrong. Later versions must open them, but not repeat its responses."""
    old_rule = {"zone": "Asia/Almaty", "zone_rule": "<+06>-6", "at": "2026-01-15T03:00:01Z"}
    run_job(node, "misjudged/moved-zone", NIGHTLY | old_rule, result="done")
    run_job(node, "misjudged/hidden-failure", NIGHTLY, result="failed", exit_code=3)
    run_job(node, "misjudged/hidden-failure", NIGHTLY)


def store_pool(node: Node, prefix: str) -> Requests:
    """A full pool, one of whose locks has had an earlier holder."""
    pool = {"any_of": [f"{prefix}pool/b", f"{prefix}pool/a"], "ttl_ms": DAY_MS}
    earlier = node.ok(ACQUIRE, pool)
    repeatable = pool | {"request_id": f"a-request-id-of-{prefix}"}
    grant = node.ok(ACQUIRE, repeatable)
    node.ok(RELEASE, {"name": earlier["name"], "token": earlier["token"]})
    node.ok(ACQUIRE, pool)
    held = {"name": grant["name"], "token": grant["token"]}
    return [(ACQUIRE, pool), (ACQUIRE, repeatable), (RENEW, held), (RELEASE, held)]


def store_redisson_hold(node: Node, key: str, prefix: str) -> Commands:
    """A lock that was entered three times and left once, and the latch key of that unlock."""
    name, field, ttl = f"{prefix}redisson", "a-client:1", str(DAY_MS)

    def unlock(latch: int, holder: str = field) -> tuple[str, ...]:
        keys = name, f"redisson_lock__channel:{{{name}}}", f"redisson_unlock_latch:{{{name}}}:{latch:032x}"
        return "EVAL", UNLOCK, "3", *keys, "0", ttl, holder, "PUBLISH", ttl

    lock, count = ("EVAL", LOCK, "1", name, ttl, field), ("HGET", name, field)
    replies = [ask_redis(node, key, *command) for command in (lock, lock, lock, unlock(1))]
    require(replies == ["$-1\r\n"] * 3 + [":0\r\n"], f"Redisson's scripts got {replies}")
    without_effect = [unlock(1), unlock(2, "another:1")]
    fence = "LOCKSTEAD.FENCE", name, field
    return [count, *without_effect, lock, count, fence, unlock(3), unlock(4), unlock(5), ("EXISTS", name)]


def store_level_3(node: Node, key: str, prefix: str) -> tuple[Requests, Commands]:
    """Jobs, a pool, Redisson's hold, and their history. The reads come first, because a new end has a new time."""
    store_failures(node, prefix)
    changes = store_job_settings(node, prefix) + store_pool(node, prefix)
    ended = [("SET", f"{prefix}deleted", "a value", "NX", "PX", str(DAY_MS)), ("DEL", f"{prefix}deleted")]
    require([ask_redis(node, key, *command) for command in ended] == ["+OK\r\n", ":1\r\n"], "SET or DEL failed")
    reads: Requests = [(f"/v1/{what}?prefix={prefix}", None) for what in ("jobs", "locks/history")]
    return reads + changes, store_redisson_hold(node, key, prefix)


def store_full_key(node: Node, binary: Path) -> str:
    """Returns an API key that has made as many job records as it may."""
    key = node.output(binary, "key", "new", "full", "--allow", "acquire:full/*", "--locks-max=1").strip()
    variables = node.environment() | {"LOCKSTEAD_KEY": key}
    del variables["LOCKSTEAD_CERT"]
    subprocess.check_call([binary, "exec", "full/1", "--schedule=@daily", "--zone=UTC", "--", "true"], env=variables)
    return key


def release(node: Node, grant: Json, **end: object) -> None:
    node.ok(RELEASE, {"name": grant["name"], "token": grant["token"], **end})


def acquire_after_wait(node: Node, name: str) -> Json:
    earlier = node.ok(ACQUIRE, {"name": name, "ttl_ms": DAY_MS})
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(node.ok, ACQUIRE, {"name": name, "ttl_ms": DAY_MS, "wait_ms": 9_000})
        eventually("the waiter is queued", lambda: node.ok(f"/v1/locks/get?name={name}")["waiters"], PATIENCE)
        release(node, earlier)
        return waiting.result()


def store_ends(node: Node, prefix: str) -> None:
    """History: a wait, each result of work without a schedule, and a cancelled grant."""
    release(node, acquire_after_wait(node, f"{prefix}waited"), result="failed", exit_code=3)
    for result in "done", "timed_out":
        release(node, node.ok(ACQUIRE, {"name": f"{prefix}{result}"}), result=result)
    cancelled = {"name": f"{prefix}cancelled", "request_id": f"a-cancelled-id-of-{prefix}"}
    node.ok(ACQUIRE, cancelled)
    node.ok(CANCEL, cancelled)


def store_notes(node: Node, prefix: str) -> Requests:
    """Pauses and sequence numbers of free locks, and one of each that was taken back."""
    for locks in {"name": f"{prefix}deployed"}, {"names": [f"{prefix}both", f"{prefix}reset"]}:
        for number in 6, 7:
            grant = node.ok(ACQUIRE, locks | {"sequence": number, "metadata": {"host": "ci-3"}})
            release(node, grant)
    node.ok("/v1/admin/locks/reset-sequence", {"name": f"{prefix}reset", "fence": grant["fence"]})
    for name in "both", "frozen", "resumed":
        node.ok(PAUSE_LOCK, {"name": f"{prefix}{name}", "reason": "the sale is on"})
    node.ok("/v1/admin/locks/resume", {"name": f"{prefix}resumed"})
    return [
        (ACQUIRE, {"name": f"{prefix}deployed", "sequence": 6}),
        (ACQUIRE, {"name": f"{prefix}frozen"}),
    ]


def store_missed_periods(node: Node, prefix: str) -> None:
    """Two jobs that have missed a period. Then one was paused and resumed, and the other got a new schedule."""
    begins = int(time.time()) + 10
    soon = {"schedule": time.strftime("%S %M %H * * *", time.gmtime(begins)), "zone": "UTC", "overdue_after_ms": 1_000}
    resumed = {"name": f"{prefix}missed-before-pause"}
    rescheduled = {"name": f"{prefix}missed-before-schedule"}
    for job in resumed, rescheduled:
        node.ok(DECLARE, job | soon)
    require(time.time() < begins - 1, "the declaration came too late: try again on an idle machine")
    time.sleep(begins + 2 - time.time())
    node.ok(PAUSE, resumed | {"reason": "the database is being moved"})
    node.ok(RESUME, resumed)
    node.ok(DECLARE, rescheduled | NIGHTLY)
    jobs = node.ok(f"/v1/jobs?prefix={prefix}missed-")["jobs"]
    require([job["overdue"] for job in jobs] == [True, True], f"a missed period was excused: {jobs}")


def store_level_4(node: Node, prefix: str) -> Requests:
    """All that level 4 stores without a hold. So a snapshot that follows lets the node delete its log."""
    store_ends(node, prefix)
    store_missed_periods(node, prefix)
    refused = store_notes(node, prefix)
    reads: Requests = [(f"/v1/{what}?prefix={prefix}", None) for what in ("jobs", "locks/history")]
    reads += [(f"/v1/locks/list?has={note}&prefix={prefix}", None) for note in ("pause", "sequence")]
    return reads + refused


def store_timed_pause(node: Node) -> Requests:
    """The longest pause that ends by itself. It is in no recorded list, because it will be gone in ten years."""
    node.ok(PAUSE_LOCK, {"name": "timed-pause", "reason": "the sale is on", "for_ms": 3_650 * DAY_MS})
    return [("/v1/locks/get?name=timed-pause", None)]


def store_small_renewals(node: Node, prefix: str) -> Requests:
    """Holds of an hour, which only the small records of their renewals extend to a day."""
    asked = [{"name": f"{prefix}renewed"}, {"names": [f"{prefix}renewed/a", f"{prefix}renewed/b"]}]
    grants = [node.ok(ACQUIRE, locks | {"ttl_ms": DAY_MS // 24}) for locks in asked]
    alone, batched = ({"name": grant["name"], "token": grant["token"], "ttl_ms": DAY_MS} for grant in grants)
    node.ok(RENEW, alone)
    node.ok("/v1/locks/batch", {"operations": [{"renew": batched}]})
    journal = b"".join(path.read_bytes() for path in node.cwd.glob(f"d{node.id}/node/log/journal/*.seg"))
    for grant in grants:
        # The start of a `Record::Renew` in bincode: its variant, the fencing token and the TTL.
        small = b"\x0c\xfd" + grant["fence"].to_bytes(8, "little") + b"\xfc" + DAY_MS.to_bytes(4, "little")
        require(small in journal, f"the log has no small renewal of {grant['name']}")
    return [(f"/v1/locks/list?prefix={prefix}renewed", None), (RENEW, alone | {"ttl_ms": None})]


def store_holds_of_level_4(node: Node, prefix: str) -> Requests:
    """Renewed holds, one that was waited for, one whose log entry has two parts, and one that is yet to be cancelled."""
    requests = store_small_renewals(node, prefix)
    waited = acquire_after_wait(node, f"{prefix}waited")
    node.ok(ACQUIRE, {"name": f"{prefix}large", "ttl_ms": DAY_MS, "metadata": {"filler": "x" * 4_050}})
    unseen = {"name": f"{prefix}unseen", "request_id": f"an-unseen-id-of-{prefix}"}
    release(node, node.ok(ACQUIRE, {"name": unseen["name"], "sequence": 6}))
    node.ok(ACQUIRE, unseen | {"sequence": 7, "ttl_ms": DAY_MS})
    return [
        *requests,
        (RELEASE, {"name": waited["name"], "token": waited["token"]}),
        # The cancel gives the grant back, so the earlier sequence number counts again.
        (CANCEL, unseen),
        (f"/v1/locks/get?name={unseen['name']}", None),
    ]


def add_job(node: Node, key: str, name: str) -> bool:
    """Returns whether there was room for the record."""
    status, answer = ask_with(node, bearer(key), DECLARE, NIGHTLY | {"name": name})
    require(status in (200, 429), answer)
    return status == 200


def add_sequence(node: Node, key: str, name: str) -> bool:
    """Returns whether there was room for the sequence number."""
    status, answer = ask_with(node, bearer(key), ACQUIRE, {"name": name, "sequence": 7})
    require(status in (200, 429), answer)
    if status == 200:
        release(node, answer)
    return status == 200


def store_own_records(node: Node, key: str, prefix: str) -> None:
    """Job records and sequence numbers. Only level 5 stores who made a job's record if the API key has no limit."""
    for add, number in product((add_job, add_sequence), (1, 2)):
        require(add(node, key, f"{prefix}{number}"), f"no room for {prefix}{number}")


def fill_limits(node: Node, key: str, prefix: str) -> None:
    """Adds job records and sequence numbers until the API key may have no more."""
    for add in add_job, add_sequence:
        added = [add(node, key, f"{prefix}{number}") for number in range(RECORDS_MAX)]
        require(added[0] and not added[-1], f"{add.__name__} for {prefix} gave {added}")


def calls_of_team(node: Node, key: str) -> list[Json]:
    """Lists that the API key sees in part, and refusals. It would have room if one of its records lost its maker."""
    lists = "jobs", "locks/list?has=sequence", "locks/history?prefix=", "locks/waiting"
    requests: Requests = [(f"/v1/{what}", None) for what in lists]
    requests += [(DECLARE, NIGHTLY | {"name": "team/new"}), (ACQUIRE, {"name": "team/new", "sequence": 7})]
    calls = []
    for path, body in requests:
        status, answer = ask_with(node, bearer(key), path, body)
        require(status == 429 if body else answer["filtered"], f"{path}: {answer}")
        calls.append({"path": path, "body": body, "key": key, "status": status, "answer": answer})
    return calls


def waits_in_history(node: Node) -> dict[str, int]:
    """The wait of the last holder of each lock that was waited for."""
    holds = node.ok("/v1/locks/history?prefix=level-4/&contains=waited")["holds"]
    waits = {hold["name"]: hold["waited_ms"] for hold in reversed(holds)}
    require(waits and all(waits.values()), f"the history lacks a wait: {waits}")
    return waits


def lasting_response(node: Node, request: tuple[Any, ...]) -> tuple[int, Any]:
    """On a busy machine the status reports trouble that passes. A test could not get that response again."""

    def untroubled() -> tuple[int, Any] | None:
        status, answer = node.insist(*request)
        is_troubled = request[0] == "/v1/admin/cluster" and answer.keys() & {"overload", "unhealthy"}
        return None if is_troubled else (status, answer)

    return eventually("the cluster has no trouble", untroubled, PATIENCE)


def record(binary, out, home):
    lines = list(dict.fromkeys(options(binary)))
    (out.parent / "options.txt").write_text("".join(f"{line}\n" for line in lines))
    # The first release has no TLS, keys, cooldowns or `exec`.
    is_first = "cert --help" not in lines
    *nodes, removed = plan(binary, home, None if is_first else Certificates(binary, home / "certs"), is_first)
    first, has_level_2, has_level_3 = nodes[0], "job --help" in lines, "job pause --help" in lines
    has_level_4 = "pause --help" in lines
    has_level_5 = version(binary) >= (0, 5)
    for node in nodes:
        node.options += [f"--jobs-max={RECORDS_MAX}"] * has_level_5
    first.options += ["--redis-listen=127.0.0.1:0"] * has_level_2
    start(nodes)
    start([removed])
    first.output(binary, "member", "remove", "4")
    removed.must_exit(12)
    key = None if is_first else first.output(binary, "key", "new", "operator", "--allow", "admin:*").strip()
    # Before the first lasting hold, so that the log is deleted and only the snapshot has these.
    of_level_4 = store_level_4(first, "level-4/snapshot/") + store_timed_pause(first) if has_level_4 else []
    if has_level_5:
        team_key = first.output(binary, "key", "new", "team", "--allow", "acquire:team/*").strip()
        store_own_records(first, team_key, "team/snapshot/")
    # Before the snapshot, so that it has the records of the jobs.
    commands = store_redis_lock(first, key) if has_level_2 else []
    of_level_2 = store_terms(first) + store_jobs(first) + store_state_lock(first) if has_level_2 else []
    facts = {"key": key}
    if has_level_3:
        facts["full_key"] = store_full_key(first, binary)
        if not has_level_4:
            store_misjudged_jobs(first)
        in_snapshot = store_level_3(first, key, "snapshot/")
    requests = store_locks(nodes)
    if has_level_3:
        # A node saves its history when it stops. What comes afterwards is only in the log.
        for node in nodes:
            node.shut_down()
        start(nodes)
        for more_requests, more_commands in in_snapshot, store_level_3(first, key, "log/"):
            requests += more_requests
            commands += more_commands
    if has_level_4:
        facts["level"] = first.ok("/v1/admin/upgrade")["level"]
        requests += of_level_4 + store_level_4(first, "level-4/log/") + store_holds_of_level_4(first, "level-4/held/")
    if has_level_5:
        store_own_records(first, team_key, "team/log/")
        # The operator fills the limits, and the team takes its share of their reserves.
        fill_limits(first, key, "filler/")
        fill_limits(first, team_key, "team/reserve/")
        facts["newcomer_key"] = first.output(binary, "key", "new", "newcomer", "--allow", "acquire:newcomer/*").strip()
    if not is_first:
        requests += store_cooldown_and_done(first)
        (home / "locks").mkdir()
        subprocess.check_call([binary, "exec", "jobs/né", f"--endpoints=file://{home}/locks", "--", "true"])
    requests += of_level_2
    requests += [("/v1/admin/members", {"id": 4, "peer": removed.peer_address, "api": removed.address})]
    requests += [("/v1/admin/members/2/promote", {}), ("/v1/admin/snapshot", {}), ("/v1/admin/cluster", None)]
    requests += [("/readyz", None), ("/livez", None)]
    backup = json.loads(first.output(binary, "backup", "save", home / "backup", "--json"))
    # The tests compare this with `backup inspect`, which can't know the age.
    backup.pop("age_ms", None)
    for node in nodes:
        node.kill()
    with tarfile.open(out / "files.tar.gz", "x:gz") as archive:
        for path in sorted(home.iterdir()):
            if path.suffix != ".log" and path.name != "d4":
                archive.add(path, path.name)
    facts |= {"backup": backup, "killed_pid": first.process.pid}
    facts["nodes"] = [
        {"id": it.id, "api": it.address, "peer": it.peer_address, "options": it.options, "variables": it.variables}
        for it in nodes
    ]

    # The release itself shows what a restart from these files has to answer.
    start(nodes)
    first.lead()
    facts["calls"] = [
        dict(zip(("path", "body", "method"), request, strict=False))
        | dict(zip(("status", "answer"), lasting_response(first, request), strict=True))
        for request in requests
    ]
    if has_level_5:
        facts["calls"] += calls_of_team(first, team_key)
    facts["redis"] = [{"command": command, "reply": ask_redis(first, key, *command)} for command in commands]
    if has_level_4:
        facts["waits"] = waits_in_history(first)
    (out / "cluster.json").write_text(json.dumps(facts, indent=1) + "\n")
    metrics = re.findall(r"^# TYPE (.*\n)", first.ok("/metrics"), re.MULTILINE)
    (out / "metrics.txt").write_text("".join(sorted(metrics)))
    for node in nodes:
        node.kill()


def main():
    parser = argparse.ArgumentParser(prog=f"python3 -m {__spec__.name}", description=__doc__)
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
