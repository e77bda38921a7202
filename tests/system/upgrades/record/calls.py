"""The paths, types and calls that the parts of the recorder share."""

from concurrent.futures import ThreadPoolExecutor
from typing import Any

from tests.support.cluster import Node
from tests.support.expect import PATIENCE, eventually

DAY_MS = 86_400_000
ACQUIRE, RENEW, RELEASE, CANCEL = (f"/v1/locks/{call}" for call in ("acquire", "renew", "release", "cancel"))
BREAK = "/v1/admin/locks/break"
DECLARE = "/v1/jobs/declare"
NIGHTLY = {"schedule": "0 3 * * *", "zone": "UTC"}

type Json = dict[str, Any]
# A path and a body, and the method if that is neither GET nor POST.
type Request = tuple[str, Json | None] | tuple[str, Json, str]
type Requests = list[Request]
# Commands for the Redis port.
type Commands = list[tuple[str, ...]]


def release(node: Node, grant: Json, **end: object) -> None:
    node.ok(RELEASE, {"name": grant["name"], "token": grant["token"], **end})


def acquire_after_wait(node: Node, name: str, **terms: object) -> Json:
    earlier = node.ok(ACQUIRE, {"name": name, "ttl_ms": DAY_MS})
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(node.ok, ACQUIRE, {"name": name, "ttl_ms": DAY_MS, "wait_ms": 9_000, **terms})
        eventually("the waiter is queued", lambda: node.ok(f"/v1/locks/get?name={name}")["waiters"], PATIENCE)
        release(node, earlier)
        return waiting.result()
