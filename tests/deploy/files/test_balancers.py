"""The limits on connections in deploy/nginx.conf and deploy/haproxy.cfg."""

import os
import subprocess
import time
from contextlib import ExitStack

import pytest

from tests.support.balancers import BALANCERS, CONFIGURATIONS, Balancer
from tests.support.expect import PATIENCE, readable
from tests.support.product import under_test

pytestmark = [pytest.mark.full, pytest.mark.needs(BALANCERS)]

# The test runs at a tenth of the size: of the fleet, and of the limits in the files.
SHRINK = 10
HOLDERS = 1_900 // SHRINK
OUTAGE_SECONDS = 8
# Each holder has a client of its own, as a process would. Their renewals are spread evenly over time.
# After a line on stdin, it waits until each lock has outlived a whole TTL or is lost, and prints the number of lost ones.
FLEET = f"""
import asyncio, os, sys, lockstead

TTL = 30

async def take(number):
    await asyncio.sleep(number / {HOLDERS} * TTL / 4)
    return await lockstead.AsyncClient(timeout=60).lock(f"fleet/{{number}}", ttl=TTL)

async def main():
    locks = await asyncio.gather(*map(take, range({HOLDERS})))
    print("holding", flush=True)
    await asyncio.to_thread(sys.stdin.readline)
    await asyncio.sleep(TTL)
    print(sum(not lock.held for lock in locks), flush=True)
    os._exit(0)

asyncio.run(main())
"""


@pytest.mark.parametrize("name", CONFIGURATIONS)
def test_a_fleet_keeps_its_locks_through_a_short_outage(name, cluster, tmp_path):
    """Each copy of a renewal opens a connection, which stays open after the outage."""
    with Balancer(name, cluster, tmp_path / "balancer", shrink=SHRINK) as balancer, ExitStack() as stack:
        variables = {"LOCKSTEAD_ENDPOINTS": balancer.url, "PYTHONPATH": str(under_test().clients / "python")}
        pipes = dict.fromkeys(("stdin", "stdout"), subprocess.PIPE)
        fleet = subprocess.Popen(["python3", "-B", "-c", FLEET], env=os.environ | variables, text=True, **pipes)
        stack.enter_context(fleet)
        stack.callback(fleet.kill)
        assert readable(fleet.stdout, within=2 * PATIENCE)
        assert fleet.stdout.readline() == "holding\n"

        leader = cluster.leader()
        for node in cluster.nodes:
            if node is not leader:
                node.stop()
        time.sleep(OUTAGE_SECONDS)
        cluster.heal()

        lost = int(fleet.communicate("\n", timeout=2 * PATIENCE)[0])
        assert lost == 0, balancer.log.read_text()[-2_000:]
        assert balancer.is_ready(), "a new caller gets no response"
