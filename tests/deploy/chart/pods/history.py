"""Every state that the pods of a namespace have had, for what a test can't catch by asking again and again."""

import threading
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from tests.deploy.chart.pods.hosts import is_ready


class Exit(NamedTuple):
    pod: str
    code: int
    reason: str


def is_node(pod):
    return pod["metadata"].get("labels", {}).get("app.kubernetes.io/component") == "node"


class PodHistory:
    def __init__(self, api, namespace):
        self._pods, self._closing = [], threading.Event()
        self._pool = ThreadPoolExecutor(1)
        version = api.call("GET", "pods", namespace)["metadata"]["resourceVersion"]
        self._following = self._pool.submit(self._follow, api, namespace, version)

    def _follow(self, api, namespace, version):
        while not self._closing.is_set():
            for pod in api.changes("pods", namespace, after=version):
                self._pods.append(pod)
                version = pod["metadata"]["resourceVersion"]

    def pods(self):
        """One for each change, in order."""
        assert not self._following.done(), f"the watch of the pods has failed: {self._following.exception()}"
        return list(self._pods)

    def exits(self):
        """One for each container that has ended."""
        exits = {}
        for pod in self.pods():
            for container in pod["status"].get("containerStatuses", []):
                for state in container["state"], container["lastState"]:
                    # Without an ID, it is the kubelet's guess about a container that it didn't find.
                    if (end := state.get("terminated")) and "containerID" in end:
                        exits[end["containerID"]] = Exit(pod["metadata"]["name"], end["exitCode"], end["reason"])
        return list(exits.values())

    def fewest_ready_nodes(self, since):
        """The least number of nodes that were ready and not being deleted, from the first time that `since` were."""
        ready, counts = {}, []
        for pod in filter(is_node, self.pods()):
            ready[pod["metadata"]["uid"]] = is_ready(pod) and "deletionTimestamp" not in pod["metadata"]
            counts.append(sum(ready.values()))
        return min(counts[counts.index(since) :])

    def close(self):
        self._closing.set()
        self._pool.shutdown()
