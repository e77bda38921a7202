"""API keys, and the records that count against their limits."""

import secrets
import subprocess
from itertools import product

from tests.support.cluster import Node
from tests.support.expect import require
from tests.system.upgrades.raw_http import ask_with, bearer
from tests.system.upgrades.record.calls import ACQUIRE, DAY_MS, DECLARE, NIGHTLY, Json, Requests, release

# The limit on job records and on sequence numbers. Each has a reserve of 10.
RECORDS_MAX = 50


def new_key(node: Node, name: str, *options: str) -> str:
    """Returns its secret."""
    return node.output(node.binary, "key", "new", name, *options).strip()


def call_with_key(node: Node, key: str, path: str, body: Json | None = None) -> Json:
    """Sends a request, and returns it with its response."""
    status, answer = ask_with(node, bearer(key), path, body)
    return {"path": path, "body": body, "key": key, "status": status, "answer": answer}


def store_full_key(node: Node) -> str:
    """Returns an API key that has made as many job records as it may."""
    key = new_key(node, "full", "--allow=acquire:full/*", "--locks-max=1")
    variables = node.environment() | {"LOCKSTEAD_KEY": key}
    del variables["LOCKSTEAD_CERT"]
    job = "full/1", "--schedule=@daily", "--zone=UTC"
    subprocess.check_call([node.binary, "exec", *job, "--", "true"], env=variables)
    return key


def store_key_without_secret(node: Node, place: str) -> Requests:
    """A key that JWTs stand for. It refuses a rotation, which would give it a secret."""
    name = f"pods.{place}"
    new_key(node, name, "--no-secret", "--allow=acquire:pods/*")
    return [("/v1/admin/keys/rotate", {"key": name, "sha256": secrets.token_hex(32)})]


def store_changed_key(node: Node, place: str) -> str:
    """Returns an API key that got other scopes and a lower limit. It holds as many locks as it may."""
    name = f"changed-{place}"
    key = new_key(node, name, f"--allow=acquire:before/{place}/*", "--locks-max=5")
    node.output(node.binary, "key", "set", name, f"--allow=acquire:after/{place}/*", "--locks-max=1")
    call = call_with_key(node, key, ACQUIRE, {"name": f"after/{place}/held", "ttl_ms": DAY_MS})
    require(call["status"] == 200, call)
    return key


def calls_of_changed_key(node: Node, key: str, place: str) -> list[Json]:
    """Its scopes, and a refusal for each change. Its first rights would allow the first of these acquires."""
    calls = [call_with_key(node, key, "/v1/whoami")]
    calls += [call_with_key(node, key, ACQUIRE, {"name": f"{scope}/{place}/new"}) for scope in ("before", "after")]
    require([call["status"] for call in calls] == [200, 403, 429], calls)
    return calls


def store_key_without_limit(node: Node, place: str) -> Requests:
    """A key whose limit was removed. It refuses a late change, which names its first revision."""
    name = f"unlimited-{place}"
    new_key(node, name, "--allow=acquire:unlimited/*", "--locks-max=5")
    node.ok("/v1/admin/keys/set", {"key": name, "revision": 1, "no_locks_max": True})
    return [("/v1/admin/keys/set", {"key": name, "revision": 1, "locks_max": 3})]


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
    """Job records and sequence numbers. Each names the API key that made it, even if that key has no limit."""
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
        call = call_with_key(node, key, path, body)
        require(call["status"] == 429 if body else call["answer"]["filtered"], call)
        calls.append(call)
    return calls
