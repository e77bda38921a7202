"""A pipeline that runs the commands of 0.8.0's manual during an upgrade, and fails if it loses its lock."""

import subprocess
from pathlib import Path
from typing import Self

from tests.support.cluster import Node
from tests.support.expect import PATIENCE, require

LOCK = "deploy/shop"
NEWEST = "--newest=1042"


class OldPipeline:
    """Entering takes the lock, and starts a step that runs until `finish`."""

    def __init__(self, nodes: list[Node], binary: Path) -> None:
        self.node = nodes[0]
        self.binary = binary
        self.options = [LOCK, "--owner=acme/shop/1042", f"--endpoints={','.join(node.url for node in nodes)}"]

    def __enter__(self) -> Self:
        self.fence = self.output("acquire", NEWEST, "--wait=30m", "--ttl=10m")
        command = [self.binary, "exec", *self.options, "--", "cat"]
        pipes = dict.fromkeys(("stdin", "stdout"), subprocess.PIPE)
        self.step = subprocess.Popen(command, env=self.node.environment(), text=True, start_new_session=True, **pipes)
        return self

    def __exit__(self, *_: object) -> None:
        self.step.kill()
        self.step.wait()
        self.step.stdin.close()
        self.step.stdout.close()

    def output(self, command: str, *words: str) -> str:
        return self.node.output(self.binary, command, *self.options, *words)

    def check(self) -> None:
        """Requires that the long step still runs, and that another one joins the same hold."""
        print("alive", file=self.step.stdin, flush=True)
        require(self.step.stdout.readline() == "alive\n", "exec has ended the pipeline's step")
        fence = self.output("exec", NEWEST, "--", "printenv", "LOCKSTEAD_FENCE")
        require(fence == self.fence, f"the pipeline's fencing token was {self.fence}, and is {fence}")

    def finish(self) -> None:
        """Releases the lock, which must stay held until the long step has ended."""
        self.check()
        self.output("release")
        [holder] = self.node.ok(f"/v1/locks/get?name={LOCK}")["holders"]
        require(holder.get("released"), f"the pipeline's lock is not released: {holder}")
        self.step.stdin.close()
        require(self.step.wait(PATIENCE) == 0, "the pipeline's step has failed")
        status, lock = self.node.insist(f"/v1/locks/get?name={LOCK}")
        require(status == 404, f"the pipeline's lock is not free: {lock}")
