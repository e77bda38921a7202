"""`release --owner` behind our nginx.conf, which keeps sending every third request to a node that hangs."""

import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.balancers import BALANCERS, Balancer
from tests.support.cluster import Cluster
from tests.support.expect import PATIENCE

# Their requests mix, so chance decides which go to the hung node. With fewer pipelines, the steps are rarely unlucky.
PIPELINES = 12


@pytest.mark.full
@pytest.mark.needs(BALANCERS)
def test_each_released_lock_lasts_until_its_step_ends(program: Path, tmp_path: Path) -> None:
    with (
        Cluster(3, program, tmp_path / "cluster") as cluster,
        Balancer("nginx", cluster, tmp_path / "nginx") as nginx,
        ExitStack() as stack,
    ):
        leader = cluster.leader()

        def start(*words: str) -> subprocess.Popen[str]:
            variables = leader.environment() | {"LOCKSTEAD_ENDPOINTS": nginx.url}
            pipes = dict.fromkeys(("stdin", "stdout"), subprocess.PIPE)
            process = stack.enter_context(subprocess.Popen([program, *words], env=variables, text=True, **pipes))
            stack.callback(process.kill)
            return process

        steps = {}
        for lock in (f"deploy/{number}" for number in range(PIPELINES)):
            cluster.hold(lock, owner="run")
            steps[lock] = start("exec", lock, "--owner=run", "--", "sh", "-c", "echo runs; cat")
            assert steps[lock].stdout.readline() == "runs\n"
        next(node for node in cluster.nodes if node is not leader).stop()

        releases = [start("release", lock, "--owner=run") for lock in steps]
        assert {release.wait(PATIENCE) for release in releases} == {0}
        held = leader.ok("/v1/locks/list")["locks"]
        assert [holder["released"] for lock in held for holder in lock["holders"]] == [True] * PIPELINES

        for step in steps.values():
            step.stdin.close()
        assert {step.wait(PATIENCE) for step in steps.values()} == {0}
        assert leader.ok("/v1/locks/list")["locks"] == []
