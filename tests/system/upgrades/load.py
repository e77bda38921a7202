"""Clients that use a cluster during an upgrade, and fail if a lock is lost or held twice."""

import random
import re
import secrets
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from tests.support.expect import PATIENCE, eventually, require
from tests.system.upgrades.owned import Owned
from tests.system.upgrades.raw_http import ask_with, bearer
from tests.system.upgrades.stored import TTL_MS, Stored

# All compete for one lock, because the job holds the other lock of the pool. The second waits in polls.
CONTENDERS = [{"name": "contended"}, {"name": "contended", "continued": True}, {"any_of": ["job", "contended"]}]


class Load:
    """Contenders for one lock, locks that stay held, `Stored`, `Owned`, and a job under the `exec` of `binary`."""

    def __init__(self, nodes, binary):
        self.nodes, self.kept, self.fences = nodes, [], [0]
        self.ending, self.exclusive = threading.Event(), threading.Lock()
        self.waits_ms: dict[int, int] = {}
        new_key = binary, "key", "new", "redisson", "--allow", "acquire:*"
        self.stored = Stored(nodes, nodes[0].output(*new_key).strip() if nodes[0].certificates else None)
        self.owned = Owned(nodes)
        command = [binary, "exec", "job", "--ttl=15s", "--endpoints", ",".join(node.url for node in nodes), "--", "cat"]
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        self.job = subprocess.Popen(command, env=nodes[0].environment(), text=True, start_new_session=True, **pipes)
        self.job_fence = self.check_job()
        self.pool = ThreadPoolExecutor(len(CONTENDERS))
        self.contenders = [self.pool.submit(self.contend, wanted) for wanted in CONTENDERS]

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        self.ending.set()
        self.pool.shutdown()
        _, said = self.job.communicate(timeout=PATIENCE)
        if not failure:
            # A starting node accepts connections before it has read its log, which can take a debug build a second.
            said = re.sub(r".*; still trying\n", "", said)
            require((self.job.returncode, said) == (0, ""), f"exec exited with {self.job.returncode} and said: {said}")
            for contender in self.contenders:
                contender.result()

    def call(self, verb, **body):
        return eventually(verb, lambda: random.choice(self.nodes).try_ask(f"/v1/locks/{verb}", body), PATIENCE)

    def contend(self, wanted: dict[str, object]) -> None:
        request_id = secrets.token_hex(16)
        while not self.ending.is_set():
            status, grant = self.call("acquire", **wanted, ttl_ms=TTL_MS, wait_ms=1_000, request_id=request_id)
            if status == 409:
                continue
            require(status == 200 and grant["name"] == "contended", grant)
            require(self.exclusive.acquire(blocking=False), f"the lock is held twice: {grant}")
            require(grant["fence"] > self.fences[-1], f"the fencing token is not above {self.fences[-1]}: {grant}")
            self.fences.append(grant["fence"])
            self.renew(grant)
            self.exclusive.release()
            # A repeated release is refused, so its response proves nothing. The next grant does.
            self.call("release", name="contended", token=grant["token"])
            request_id = secrets.token_hex(16)

    def renew(self, grant):
        status, answer = self.call("renew", name=grant["name"], token=grant["token"])
        require(status == 200 and answer["fence"] == grant["fence"], f"{grant['name']} was lost: {answer}")

    def check_job(self):
        """Requires that the job runs. Returns the fencing token of its lock."""
        print("alive", file=self.job.stdin, flush=True)
        require(self.job.stdout.readline() == "alive\n", "exec has ended its job")
        return self.nodes[0].ok("/v1/locks/get?name=job")["holders"][0]["fence"]

    def until_job_renews(self):
        left_ms = [TTL_MS]

        def has_risen():
            left_ms.append(self.nodes[0].ok("/v1/locks/get?name=job")["holders"][0]["expires_in_ms"])
            return left_ms[-1] > left_ms[-2] + 1_000

        eventually("exec renews its lock", has_risen, PATIENCE)

    def until_granted(self, count):
        """Waits until the contended lock has changed hands so many times."""
        goal = len(self.fences) + count

        def reached():
            for contender in self.contenders:
                if contender.done():
                    contender.result()
            return len(self.fences) >= goal

        eventually("the contenders take turns", reached, PATIENCE)

    def check_waits(self) -> None:
        """Requires that the history has the contenders' waits, and that all nodes agree on them."""
        for node in self.nodes:
            for hold in node.ok("/v1/locks/history?name=contended&limit=20")["holds"]:
                known_ms = self.waits_ms.setdefault(hold["fence"], hold["waited_ms"])
                require(hold["waited_ms"] == known_ms, f"node {node.id} has another wait than {known_ms} ms: {hold}")
        require(any(self.waits_ms.values()), "the history has no wait")

    def check_chain(self) -> None:
        """Requires that each node tells the leader what its waiter holds, and shows the resulting chain as certain."""
        prefix = f"chain/{secrets.token_hex(4)}/"
        names = [f"{prefix}{number}" for number in range(len(self.nodes) + 1)]
        bodies = [{"name": name, "ttl_ms": TTL_MS, "request_id": secrets.token_hex(16)} for name in names]
        grants = [self.nodes[0].ok("/v1/locks/acquire", body) for body in bodies]
        # The first waiter holds nothing. Each other one holds the lock before the one that it waits for.
        holds = ["none", *(str(grant["fence"]) for grant in grants[:-1])]

        def shows_chain(node):
            chain = node.ok(f"/v1/locks/get?name={names[0]}").get("chain", [])
            return [(link["name"], link["certain"]) for link in chain] == [(name, True) for name in names]

        def wait(node, name, held):
            headers = bearer(self.stored.key) | {"lockstead-holds": held}
            body = {"name": name, "ttl_ms": 100, "wait_ms": 30_000}
            # An election can end a wait early.
            while not is_over.is_set():
                status, _ = ask_with(node, headers, "/v1/locks/acquire", body)
                require(status in (200, 409, 503), f"node {node.id} answered a waiter with {status}")

        is_over = threading.Event()
        with ThreadPoolExecutor(len(names)) as pool:
            waits = pool.map(wait, [self.nodes[0], *self.nodes], names, holds)
            try:
                for node in self.nodes:
                    eventually(f"node {node.id} shows a certain chain", partial(shows_chain, node), PATIENCE)
            finally:
                is_over.set()
                for grant in grants:
                    self.call("release", name=grant["name"], token=grant["token"])
            list(waits)

    def extend(self, grant: dict[str, object]) -> None:
        """Triples a TTL by a renewal in a batch. The log has only a small record of that."""
        renewal = {"name": grant["name"], "token": grant["token"], "ttl_ms": 3 * TTL_MS}

        def is_renewed() -> bool:
            _, batch = self.call("batch", operations=[{"renew": renewal}])
            return batch["answers"][0]["status"] == 200

        eventually(f"{grant['name']} is renewed", is_renewed, PATIENCE)

    def check(self):
        """Requires that the leader knows all that earlier leaders stored, and stores more."""
        self.until_granted(len(CONTENDERS))
        self.stored.add(random.choice(self.nodes))
        self.stored.check()
        self.owned.change(random.choice(self.nodes))
        self.owned.check()
        self.check_waits()
        require(self.check_job() == self.job_fence, "the job's lock has changed hands")
        listed = self.nodes[0].ok("/v1/locks/list?prefix=kept/")["locks"]
        found = {lock["name"]: [holder["fence"] for holder in lock["holders"]] for lock in listed}
        require(found == {grant["name"]: [grant["fence"]] for grant in self.kept}, f"locks were lost: {found}")
        shortened = [lock["name"] for lock in listed if lock["holders"][0]["expires_in_ms"] <= TTL_MS]
        require(not shortened, f"the renewals of {shortened} were lost")
        name = f"kept/{len(self.kept)}"
        wanted = {"any_of": ["kept/0", name]} if len(self.kept) % 2 else {"name": name, "owner": "keeper"}
        body = {"metadata": {"a": "b"}, "ttl_ms": TTL_MS, "request_id": secrets.token_hex(16)}
        self.kept.append(self.nodes[0].ok("/v1/locks/acquire", wanted | body))
        self.extend(self.kept[-1])
