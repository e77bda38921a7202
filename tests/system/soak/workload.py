"""The work that lockstead-chaos lacks: Redis clients, pools, deployments, watches, one-time names, and an operator's questions.

Its clients and their connections last for the whole run, so that what a node keeps for a connection adds up.
"""

import itertools
import random
import socket
import ssl
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import partial

import lockstead

from tests.support.cluster import Cluster
from tests.support.expect import Unexpected, expect
from tests.support.history import History
from tests.support.redis_clients import RedisClient, encode, read_reply
from tests.support.redisson_clients import RedissonClient

# lockstead-chaos begins the names of its locks and jobs with this.
CHAOS_PREFIX = "chaos "
POOL, POOL_CLIENTS, POOL_TTL_MS = [f"pool/{number}" for number in range(3)], 4, 10_000
REDIS_LOCKS = [f"chaos/{number}" for number in range(20)]
REDIS_KINDS = {"redis": RedisClient, "redisson": RedissonClient}
REDIS_CLIENTS_OF_EACH = 3
BATCH, NAMES_PER_SECOND = 250, 1_000
QUESTIONS = ["locks/top", "locks/waiting", "locks/list?prefix=chaos", "locks/history?prefix=once", "jobs"]
WATCH_KINDS = "watch events", "owners", "expiries"

# Notes its calls in the history, works until that time, and returns how much of each kind it has done.
Worker = Callable[[History, float], Counter[str]]


class Workload:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.names, self.last_fence = cluster, itertools.count(), 0
        certificates = cluster.certificates
        self.key = certificates.new_key(cluster.endpoints, "soak", "admin:*")
        self.tls = ssl.create_default_context(cafile=certificates.ca)
        self.client = lockstead.Client(cluster.endpoints, key=self.key, ca=certificates.ca)
        # A lock that is never released pins the log, unless the leader restates it.
        self.lasting_lock = self.client.lock("lasting", ttl=60)
        lasting_nodes = [lockstead.Client(node.url, key=self.key, ca=certificates.ca) for node in cluster.nodes[:2]]
        self.lasting_watches = [Watcher(number, client) for number, client in enumerate(lasting_nodes, 1)]
        self.workers: list[Worker] = [self.use_names_once, self.deploy, self.watch, self.ask_questions]
        self.workers += [partial(self.use_pool, number) for number in range(POOL_CLIENTS)]
        for name, kind in [*REDIS_KINDS.items()] * REDIS_CLIENTS_OF_EACH:
            client = kind(len(self.workers), cluster.redis_addresses, History(), self.connect_redis)
            self.workers.append(partial(use_redis, name, client))

    def close(self) -> None:
        """Ends the threads that would otherwise go on calling the nodes during later tests."""
        for watch in self.lasting_watches:
            watch.events.close()
        with suppress(lockstead.NotHolder, lockstead.Unavailable):
            self.lasting_lock.release()

    def end_window(self) -> list[Counter[str]]:
        """Returns what the lasting watches have seen. Each window has new jobs, whose records would stay for ever."""
        if not self.lasting_lock.held:
            raise Unexpected(f"the lock that is held throughout was lost: {self.lasting_lock.lost_reason}")
        for job in self.cluster.ask("/v1/jobs")["jobs"]:
            self.cluster.ask("/v1/admin/jobs/forget", {"name": job["name"], "fence": job["last_start"]["fence"]})
        return [watch.take() for watch in self.lasting_watches]

    def fill_caches(self, names: int) -> None:
        for _ in range(names // BATCH):
            self.use_batch()

    def use_names_once(self, _history: History, until: float) -> Counter[str]:
        taken = 0
        while (begun := time.monotonic()) < until:
            taken += self.use_batch()
            time.sleep(max(0, begun + BATCH / NAMES_PER_SECOND - time.monotonic()))
        return Counter({"one-time names": taken})

    def use_batch(self) -> int:
        """Takes new names, each with a new owner, leaves a few to expire, and returns how many it has released.

        No other check of fencing tokens spans two windows.
        """
        numbers = itertools.islice(self.names, BATCH)
        asked = [{"acquire": {"name": f"once/{n}", "owner": f"owner-{n}", "ttl_ms": 1_000}} for n in numbers]
        answers = self.cluster.ask("/v1/locks/batch", {"operations": asked})["answers"]
        holds = [answer["body"] for answer in answers if answer["status"] == 200]
        if fences := [hold["fence"] for hold in holds]:
            if min(fences) <= self.last_fence:
                raise Unexpected(f"fencing token {min(fences)} was granted after {self.last_fence}")
            self.last_fence = max(fences)
        releases = [{"release": {"name": hold["name"], "token": hold["token"]}} for hold in holds[5:]]
        answers = self.cluster.ask("/v1/locks/batch", {"operations": releases})["answers"] if releases else []
        return sum(answer["status"] == 200 for answer in answers)

    def use_pool(self, number: int, history: History, until: float) -> Counter[str]:
        """The checker knows no pools. It gets each grant as that of a single lock, and so finds two holders."""
        taken = 0
        while time.monotonic() < until:
            sent_us = history.now_us()
            try:
                lock = self.client.lock(any_of=POOL, ttl=POOL_TTL_MS / 1_000, wait=1)
            except lockstead.Held, lockstead.Unavailable:
                continue
            taken += 1
            hold = {"fence": lock.fence, "ttl_ms": POOL_TTL_MS, "expires_in_ms": POOL_TTL_MS, "waited_ms": 0}
            granted = {"kind": "granted", "token": lock.token, "renewed": False, **hold}
            history.note(number, lock.name, sent_us, {"kind": "acquire", "ttl_ms": POOL_TTL_MS}, granted)
            time.sleep(random.uniform(0, 0.5))
            sent_us, answer = history.now_us(), {"kind": "released"}
            try:
                lock.release()
            except lockstead.NotHolder, lockstead.Unavailable:
                answer = {"kind": "unknown", "why": "outcome_unknown"}
            history.note(number, lock.name, sent_us, {"kind": "release", "token": lock.token}, answer)
        return Counter({"pools": taken})

    def deploy(self, _history: History, until: float) -> Counter[str]:
        """Gives new locks a sequence number and a pause, sees both refuse a request, and removes them."""
        deployed = 0
        while time.monotonic() < until:
            lock = {"name": f"deploy/{random.getrandbits(64)}"}
            hold = self.cluster.hold(lock["name"], ttl_ms=POOL_TTL_MS, sequence=2)
            self.cluster.ask("/v1/admin/locks/pause", {**lock, "reason": "soak"})
            self.cluster.ask("/v1/locks/release", {**lock, "token": hold["token"]})
            for sequence, code in (1, "superseded"), (3, "held"):
                answer = self.cluster.ask("/v1/locks/acquire", {**lock, "ttl_ms": 1_000, "sequence": sequence})
                if answer.get("error", {}).get("code") != code:
                    raise Unexpected(f"sequence {sequence} of a paused lock with sequence 2 has got {answer}")
            self.cluster.ask("/v1/admin/locks/resume", lock)
            self.cluster.ask("/v1/admin/locks/reset-sequence", {**lock, "fence": hold["fence"]})
            deployed += 1
            time.sleep(0.2)
        return Counter({"deployments": deployed})

    def watch(self, _history: History, until: float) -> Counter[str]:
        """Opens and closes watches, each of a name that is never used again."""
        opened = 0
        while time.monotonic() < until:
            with self.client.watch(f"watched/{random.getrandbits(64)}") as events:
                opened += next(events).type == "state"
                time.sleep(0.5)
        return Counter({"short watches": opened})

    def ask_questions(self, _history: History, until: float) -> Counter[str]:
        answered = 0
        while time.monotonic() < until:
            expect(self.cluster.ask(f"/v1/{random.choice(QUESTIONS)}"))
            answered += 1
            time.sleep(0.5)
        return Counter({"questions": answered})

    def connect_redis(self, address: tuple[str, int], timeout: float) -> socket.socket:
        connection = self.tls.wrap_socket(socket.create_connection(address, timeout), server_hostname=address[0])
        try:
            connection.sendall(encode("AUTH", self.key))
            with connection.makefile("rb") as replies:
                if read_reply(replies) != "ok":
                    raise ConnectionError("the node can't check the key now")
        except OSError:
            connection.close()
            raise
        return connection


def use_redis(name: str, client: RedisClient, history: History, until: float) -> Counter[str]:
    client.history, client.seen = history, Counter()
    return Counter({f"{name} locks": client.work(REDIS_LOCKS, until)["taken"]})


class Watcher:
    """Follows the locks of lockstead-chaos. It also counts owners and expiries, which that program's summary lacks."""

    def __init__(self, node: int, client: lockstead.Client) -> None:
        self.node = node
        self.seen, self.counting = Counter(dict.fromkeys(WATCH_KINDS, 0)), threading.Lock()
        self.events = client.watch_prefix(CHAOS_PREFIX)
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self) -> None:
        for event in self.events:
            with self.counting:
                self.seen["watch events"] += 1
                self.seen["owners"] += event.type == "held" and bool(event.hold.get("owner"))
                self.seen["expiries"] += event.type == "ended" and event.hold["why"] == "expired"

    def take(self) -> Counter[str]:
        """What it has seen since the last call."""
        with self.counting:
            seen, self.seen = self.seen, Counter(dict.fromkeys(WATCH_KINDS, 0))
        return Counter({f"{kind} at node {self.node}": count for kind, count in seen.items()})
