"""The faults of a soak, one in each window.

All hit node 3, and node 1 leads again after each. So a leader and a follower live long enough to show a leak.
"""

import signal
import subprocess
import time

from tests.support.cluster import Cluster, Node, is_ready
from tests.support.expect import Unexpected, eventually
from tests.support.metrics import metrics_of
from tests.system.soak.network import Network

DOWN_SECONDS, EXIT_SECONDS_MAX = 2, 60
# That fault shortens the log by force. In the windows between, a log that no node shortens grows beyond its bound.
WINDOWS_PER_INSTALL = 8


class Nemesis:
    def __init__(self, cluster: Cluster, network: Network) -> None:
        self.cluster, self.done = cluster, 0
        self.network = network
        self.hand_over(cluster.nodes[0])

    def strike(self, progress: float) -> str:
        """Does the next fault, repairs it, and returns its name. `progress` is the part of the run that is over.

        The end of a term frees all that the leader kept for it, as a restart does. So leaders are hit only in the
        first half of a run, and node 1 leads the second half in one term.
        """
        faults = [self.kill_leader, self.isolate_leader] if progress < 0.5 else []
        faults += [self.kill_follower, self.isolate_follower, self.restart_follower, self.cut_one_link]
        installs, since_install = divmod(self.done, WINDOWS_PER_INSTALL)
        fault = faults[(self.done - installs - 1) % len(faults)] if since_install else self.install_snapshot
        self.done += 1
        self.expect_running()
        fault(self.cluster.nodes[2])
        self.hand_over(self.cluster.nodes[0])
        return fault.__name__.replace("_", " ")

    def expect_running(self) -> None:
        for number, node in enumerate(self.cluster.nodes, 1):
            if (code := node.process.poll()) is not None:
                raise Unexpected(f"node {number} has exited by itself, with {code}")

    def kill_follower(self, node: Node) -> None:
        self.end(node, signal.SIGKILL)
        self.start(node)

    def restart_follower(self, node: Node) -> None:
        self.end(node, signal.SIGTERM)
        self.start(node)

    def kill_leader(self, node: Node) -> None:
        self.hand_over(node)
        time.sleep(DOWN_SECONDS)
        self.kill_follower(node)

    def isolate_follower(self, node: Node) -> None:
        self.partition(node, without_links_of=node)

    def isolate_leader(self, node: Node) -> None:
        self.hand_over(node)
        self.partition(node, without_links_of=node)

    def cut_one_link(self, node: Node) -> None:
        """The node loses the leader, but still reaches the other follower."""
        self.partition(node, without_links_of=self.cluster.nodes[0])

    def partition(self, node: Node, without_links_of: Node) -> None:
        with self.network.without_links_of(without_links_of):
            eventually(f"node {node.id} notices the partition", lambda: not is_ready(node), within=60)
            time.sleep(DOWN_SECONDS)
            for other in self.cluster.nodes[:2]:
                other.until_ready()
        self.cluster.until_ready()

    def install_snapshot(self, node: Node) -> None:
        """The leader deletes the log that this node lacks while it is down."""
        self.end(node, signal.SIGKILL)
        leader = self.cluster.leader()
        missed = metrics_of(leader)["lockstead_last_log_index"]
        eventually(f"{leader.url} deletes its log", lambda: purge(leader) > missed, within=60)
        self.start(node)
        eventually("a snapshot is installed", lambda: metrics_of(node)["lockstead_snapshots_installed_total"])

    def end(self, node: Node, by: signal.Signals) -> None:
        node.process.send_signal(by)
        try:
            code = node.process.wait(EXIT_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            raise Unexpected(f"{node.url} still runs {EXIT_SECONDS_MAX} s after {by.name}") from None
        if code != (0 if by == signal.SIGTERM else -by):
            raise Unexpected(f"{node.url} has exited with {code} at {by.name}")
        time.sleep(DOWN_SECONDS)

    def start(self, node: Node) -> None:
        """Not `Cluster.heal`, which would also start a node that has exited by itself."""
        node.start()
        self.cluster.until_ready()

    def hand_over(self, node: Node) -> None:
        number = self.cluster.nodes.index(node) + 1

        def leads() -> bool:
            if self.cluster.leader() is not node:
                self.cluster.ask("/v1/admin/leader", {"to": number})
            return self.cluster.leader() is node

        eventually(f"node {number} leads", leads, within=60)


def purge(node: Node) -> int:
    """Has a node take a snapshot. Returns the last index that it has deleted, or 0 if it could not."""
    return node.ask("/v1/admin/snapshot", {}, timeout=40)[1].get("purged_to", 0)
