"""Pods sign in with the tokens that their kubelet projects, as the manual says."""

import pytest

from tests.deploy.chart.control_plane import PORT, run, wait_for
from tests.deploy.chart.issuers import NAMESPACE, manuals_key_command, manuals_values, pod_spec
from tests.deploy.chart.pods.cluster import KEY, MARKS, Cluster
from tests.deploy.chart.pods.hosts import GATEWAY

pytestmark = MARKS


@pytest.fixture(autouse=True)
def _service_of_the_api_server(cluster: Cluster) -> None:
    """This control plane leaves the Service `kubernetes` without endpoints."""
    endpoints = {
        "metadata": {"name": "kubernetes", "labels": {"kubernetes.io/service-name": "kubernetes"}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": [GATEWAY]}],
        "ports": [{"name": "https", "port": PORT}],
    }
    cluster.api.call("POST", "endpointslices", "default", body=endpoints)


def job_succeeds(cluster: Cluster, name: str) -> bool:
    """Runs `lockstead exec` in a pod of the manual's namespace."""

    def end() -> set[str]:
        return {cluster.api.get("pods", NAMESPACE, name)["status"]["phase"]} & {"Succeeded", "Failed"}

    nodes = cluster.api.get("statefulsets", cluster.namespace, cluster.name)
    image = nodes["spec"]["template"]["spec"]["containers"][0]["image"]
    options = f"--endpoints=https://{cluster.service}:7401", "--timeout=60s"
    spec = pod_spec({"image": image, "args": ["exec", "billing/run", *options, "--", "/lockstead", "--version"]})
    assert cluster.api.call("POST", "pods", NAMESPACE, body={"metadata": {"name": name}, "spec": spec})
    phases = wait_for("the pod to end", end)
    print(run("kubectl", "logs", "-n", NAMESPACE, name).stdout)
    return phases == {"Succeeded"}


def test_a_pod_signs_in_with_its_token_and_a_bad_change_stops_only_one_node(cluster: Cluster) -> None:
    cluster.install(KEY)
    cluster.settled(3)
    cluster.api.add_namespace(NAMESPACE)
    cluster.api.put_secret(NAMESPACE, "lockstead-ca", cluster.secret("ca"))
    with cluster.holding():
        cluster.helm("upgrade", manuals_values(cluster.folder))
        cluster.settled(3)
    assert not job_succeeds(cluster, "without-key")
    cluster.as_admin(manuals_key_command())
    assert job_succeeds(cluster, "with-key")

    before = cluster.uids()
    entry = "name=ci", "iss=ci", "audience=locks", "claim=sub", "jwks=https://ci.example", "ca_file=ca"
    cluster.helm("upgrade", "--no-hooks", *(f"issuers[0].{field}" for field in entry), "issuerFiles.ca=no certificate")
    wait_for("a node to refuse the file", lambda: any(end.code == 2 for end in cluster.node_exits()))
    assert job_succeeds(cluster, "after-the-change")

    cluster.helm("rollback")
    cluster.kubectl("delete", "--ignore-not-found", f"pod/{cluster.name}-2")
    cluster.settled(3)
    assert [ordinal for ordinal, uid in cluster.uids().items() if uid != before[ordinal]] == [2]
