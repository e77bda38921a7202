"""Holds of every kind, the ends of holds, and the notes on locks."""

from functools import partial

from tests.support.cluster import Node
from tests.support.expect import PATIENCE, eventually, require
from tests.support.redisson_clients import LOCK, UNLOCK
from tests.system.upgrades.raw_redis import ask_redis
from tests.system.upgrades.record.calls import (
    ACQUIRE,
    BREAK,
    CANCEL,
    DAY_MS,
    RELEASE,
    RENEW,
    Commands,
    Requests,
    acquire_after_wait,
    release,
)

PAUSE_LOCK = "/v1/admin/locks/pause"


def store_locks(nodes: list[Node]) -> Requests:
    """Takes locks before and after a snapshot. Returns the requests that show them."""
    labelled = {"name": "jobs/né", "owner": "web-3", "request_id": "a-request-id-of-web-3", "metadata": {"why": "test"}}
    labelled["ttl_ms"] = DAY_MS
    before = nodes[0].ok(ACQUIRE, labelled)
    take_snapshots(nodes)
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


def take_snapshots(nodes: list[Node]) -> None:
    """Deletes the log so far. A snapshot has no holds, so the leader first restates them in the log."""
    last_index = max(node.ok("/v1/admin/cluster")["last_log"] for node in nodes)

    def is_purged(node: Node) -> bool:
        return node.ok("/v1/admin/snapshot", {})["purged_to"] >= last_index

    for node in nodes:
        eventually(f"node {node.id} deletes its log", partial(is_purged, node), PATIENCE)


def store_cooldown_and_done(node: Node) -> Requests:
    broken, done = (node.ok(ACQUIRE, {"name": name, "ttl_ms": DAY_MS, "delay_ms": 500}) for name in ("broken", "done"))
    breaking = {"name": "broken", "fence": broken["fence"], "reason": "it hangs"}
    node.ok(BREAK, breaking)
    node.ok(RENEW, {"name": "done", "token": done["token"], "done": True})
    return [
        ("/v1/locks/list", None),
        ("/v1/locks/waiting", None),
        (f"/v1/locks/check?name=done&fence={done['fence']}", None),
        (ACQUIRE, {"name": "broken"}),
        (ACQUIRE, {"name": "done", "unless_done": True}),
        (BREAK, breaking),
    ]


def store_terms(node: Node) -> Requests:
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


def store_state_lock(node: Node) -> Requests:
    path, run = "/v1/terraform?name=tf/prod", {"ID": "a-run", "Who": "ann@büro"}
    node.ok(path, run, "LOCK")
    return [(path, run, "LOCK"), (path, {"ID": "another"}, "LOCK"), (path, run, "UNLOCK")]


def store_redis_lock(node: Node, key: str) -> Commands:
    """Returns the commands that show it."""
    require(ask_redis(node, key, "SET", "redis/lock", "a value", "NX", "PX", str(DAY_MS)) == "+OK\r\n", "SET failed")
    return [("GET", "redis/lock"), ("SET", "redis/lock", "another", "NX", "PX", "1000"), ("DEL", "redis/lock")]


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


def waits_in_history(node: Node) -> dict[str, int]:
    """The wait of the last holder of each lock that was waited for."""
    holds = node.ok("/v1/locks/history?prefix=level-&contains=waited")["holds"]
    waits = {hold["name"]: hold["waited_ms"] for hold in reversed(holds)}
    require(waits and all(waits.values()), f"the history lacks a wait: {waits}")
    return waits
