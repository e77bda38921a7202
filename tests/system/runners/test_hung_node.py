"""`release --owner --wait` behind a proxy like our nginx.conf, which keeps sending every third request to a node that hangs."""

import subprocess
import threading
import time
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.support.balancers import BALANCERS, Balancer
from tests.support.cluster import Cluster
from tests.support.expect import PATIENCE
from tests.support.link import Link

# Their requests mix, so chance decides which go to the hung node. With fewer pipelines, the steps are rarely unlucky.
PIPELINES = 12


def test_a_hung_node_is_noticed_although_lone_reads_always_miss_it(program: Path, tmp_path: Path) -> None:
    """No renewal arrives, as if the step's requests took all turns of the hung node that fall between two reads."""
    with Cluster(1, program, tmp_path / "cluster") as cluster, closing(Link(cluster.leader())) as link:
        sound_nodes = threading.Semaphore(2)

        def in_turn(request):
            with ExitStack() as stack:
                if is_sound := sound_nodes.acquire(blocking=False):
                    stack.callback(sound_nodes.release)
                time.sleep(0.3 if is_sound else 2)
                return link.forward(request)

        link.rule = in_turn
        cluster.hold("deploy", owner="run")
        release = [program, "release", "deploy", "--owner=run", "--wait=5s"]
        variables = cluster.leader().environment() | {"LOCKSTEAD_ENDPOINTS": link.url}
        assert subprocess.run(release, env=variables, timeout=PATIENCE, check=False).returncode == 69
        assert cluster.get("deploy")["fences"]


@pytest.mark.full
@pytest.mark.needs(BALANCERS)
def test_only_the_lock_without_a_running_step_is_released(program: Path, tmp_path: Path) -> None:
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

        locks = [f"deploy/{number}" for number in range(PIPELINES)]
        for lock in locks:
            cluster.hold(lock, owner="run")
            step = start("exec", lock, "--owner=run", "--", "sh", "-c", "echo runs; read line")
            assert step.stdout.readline() == "runs\n"
        cluster.hold("finished", owner="run")
        next(node for node in cluster.nodes if node is not leader).stop()

        releases = [start("release", lock, "--owner=run", "--wait=40s") for lock in locks]
        without_a_step = start("release", "finished", "--owner=run", "--wait=2m")
        assert {release.wait(40 + PATIENCE) for release in releases} <= {69, 75}
        assert without_a_step.wait(120 + PATIENCE) == 0
        assert leader.ask("/v1/admin/cluster")[1]["live_records"] == PIPELINES
