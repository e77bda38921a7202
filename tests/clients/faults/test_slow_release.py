"""A release of `exec` that reaches the cluster only after the lock has expired."""

import subprocess

from tests.support.cluster import LOOPBACK, Cluster
from tests.support.expect import PATIENCE, eventually
from tests.support.link import Tunnel
from tests.support.ports import free_port
from tests.support.product import under_test


def test_a_job_that_has_ended_in_time_succeeds(tmp_path):
    program, port = under_test().program, free_port()
    address = f"{LOOPBACK}:{port}"
    with Cluster(1, program, tmp_path / "nodes", options=[f"--advertise={address}"]) as cluster:
        link = Tunnel(cluster.nodes[0], port=port)
        words = [program, "exec", "L", "--ttl=8s", "--timeout=1m", f"--endpoints={address}", "sh", "-c", "echo; read a"]
        with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as job:
            job.stdout.readline()
            # The release must be refused. One that may have arrived would count as done anyway.
            link.close()
            job.stdin.write(b"\n")
            job.stdin.close()
            eventually("the lock expires", lambda: cluster.ask("/v1/locks/history?name=L")["holds"])
            link = Tunnel(cluster.nodes[0], port=port)
            assert job.wait(PATIENCE) == 0
        link.close()
        assert [hold["why"] for hold in cluster.ask("/v1/locks/history?name=L")["holds"]] == ["expired"]
