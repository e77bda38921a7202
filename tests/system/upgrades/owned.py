"""State of level 6 that each leader of an upgrade changes, and that every node must show whichever version it runs."""

import secrets

from tests.support.cluster import Node
from tests.support.expect import require
from tests.system.upgrades.stored import TTL_MS

STEP = "/v1/locks/step"
USED = {"name": "owned/used", "owner": "web-3"}
RUNNING = {"name": "owned/running", "owner": "web-3"}
RELEASED = {"name": "owned/released", "owner": "web-3"}


class Owned:
    """Three holds of an owner: one with a use number, one with running steps, and a released one that a step keeps."""

    def __init__(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        first = nodes[0]
        self.token = first.ok("/v1/locks/acquire", USED | {"ttl_ms": TTL_MS})["token"]
        self.use_number = 0
        self.running_fence = first.ok("/v1/locks/acquire", RUNNING | {"ttl_ms": TTL_MS})["fence"]
        self.running_steps = [begin_step(first, RUNNING), begin_step(first, RUNNING)]
        self.release_under_step(first)

    def change(self, node: Node) -> None:
        """Begins a new use, replaces the oldest running step, and replaces the released hold."""
        grant = node.ok("/v1/locks/acquire", USED | {"ttl_ms": TTL_MS, "new_use": True})
        require(grant["token"] == self.token, f"the owner has lost its hold: {grant}")
        # A repeated acquire raises the number again, so it can't be counted here.
        before = self.use_number
        self.use_number = self.use_number_at(node)
        require(self.use_number > before, f"the use number was {before}, and is {self.use_number}")

        self.running_steps.append(begin_step(node, RUNNING))
        end_step(node, RUNNING, self.running_steps.pop(0))
        end_step(node, RELEASED, self.last_step)
        self.release_under_step(node)

    def check(self) -> None:
        for node in self.nodes:
            number = self.use_number_at(node)
            require(number == self.use_number, f"node {node.id} has the use number {number}, not {self.use_number}")
            require_steps(node, RUNNING, fence=self.running_fence, released=False, steps=len(self.running_steps))
            require_steps(node, RELEASED, fence=self.released_fence, released=True, steps=1)

    def use_number_at(self, node: Node) -> int:
        """Sends a late release of the first use. Its refusal names the current number."""
        status, answer = node.insist("/v1/locks/release", {"name": USED["name"], "token": self.token})
        require(status == 409, f"a late release has freed the lock at node {node.id}")
        return answer["error"]["use_number"]

    def release_under_step(self, node: Node) -> None:
        grant = node.ok("/v1/locks/acquire", RELEASED | {"ttl_ms": TTL_MS})
        self.released_fence = grant["fence"]
        self.last_step = begin_step(node, RELEASED)
        node.ok(STEP, RELEASED | {"release": grant["fence"]})


def begin_step(node: Node, hold: dict[str, str]) -> str:
    """Returns its ID."""
    step = secrets.token_hex(16)
    node.ok(STEP, hold | {"begin": step})
    return step


def end_step(node: Node, hold: dict[str, str], step: str) -> None:
    """A repeated end is refused, so only the renewal before it shows that the step was still running."""
    node.ok(STEP, hold | {"renew": step})
    node.insist(STEP, hold | {"end": step})


def require_steps(node: Node, hold: dict[str, str], **expected: object) -> None:
    found = node.ok(STEP, hold)
    require(expected.items() <= found.items(), f"node {node.id} has {found}, not {expected}")
