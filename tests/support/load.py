"""A load of new locks, for tests in which a node has to be writing."""

import random
import secrets
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Self

from tests.support.cluster import Node
from tests.support.expect import PATIENCE, Answer, eventually

CLIENTS = 4
RETRY_PAUSE_S = 0.02


class LockTakers:
    """Clients that take one new lock after another until the `with` block ends, and release none."""

    def __init__(self, nodes: list[Node], prefix: str, ttl_ms: int, grants_per_client_max: int = 10_000) -> None:
        self.nodes = nodes
        self.prefix = prefix
        self.ttl_ms = ttl_ms
        self.grants_per_client_max = grants_per_client_max
        # For each client, the grants that it has received, oldest first.
        self.grants: list[list[Answer]] = [[] for _ in range(CLIENTS)]
        self.ending = threading.Event()
        self.pool = ThreadPoolExecutor(CLIENTS)

    def __enter__(self) -> Self:
        self.clients = [self.pool.submit(self._take_locks, grants) for grants in self.grants]
        return self

    def __exit__(self, *_: object) -> None:
        self.ending.set()
        self.pool.shutdown()
        for client in self.clients:
            client.result()

    def until_each_has(self, count: int) -> None:
        eventually(f"each client has {count} locks", lambda: min(map(len, self.grants)) >= count, PATIENCE)

    def _take_locks(self, grants: list[Answer]) -> None:
        while not self.ending.is_set() and len(grants) < self.grants_per_client_max:
            body = {"name": self.prefix + secrets.token_hex(8), "ttl_ms": self.ttl_ms}
            match random.choice(self.nodes).try_ask("/v1/locks/acquire", body):
                case 200, grant:
                    grants.append(grant)
                case _:
                    self.ending.wait(RETRY_PAUSE_S)
