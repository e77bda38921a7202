"""Real nodes on the chart's issuers file, with a real API server as their issuer.

No pod runs. So the tests fill a pod's projected volume as a kubelet would, and the nodes call the server by its address.
"""

import json
import math
import shlex
import subprocess
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy.chart.control_plane import CONTROL_PLANE_TOOLS, HELM3, PORT, Api, Release, run, wait_for
from tests.deploy.chart.issuers import AUDIENCE, NAMESPACE, manuals_key_command, manuals_values, pod_spec
from tests.support.cluster import Cluster, Node
from tests.support.driver import Driver
from tests.support.expect import PATIENCE, TOKEN, expect
from tests.support.languages import LANGUAGES, TOOLS, command_of
from tests.support.metrics import metrics_of
from tests.support.tools import Debian

pytestmark = [pytest.mark.full, pytest.mark.needs(*CONTROL_PLANE_TOOLS, HELM3, Debian("curl"), *TOOLS.values())]

AGE = 'lockstead_issuer_keys_age_seconds{issuer="pods"}'
KEY_NAME = f"pods.{NAMESPACE}"


@pytest.fixture(scope="module", autouse=True)
def drivers(program: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, list]:
    """They are built before the sandbox, which has no route."""
    folder = tmp_path_factory.mktemp("drivers")
    return {language: command_of(language, program, folder) for language in LANGUAGES}


@pytest.fixture(scope="module")
def node_pod(api: Api, tmp_path_factory: pytest.TempPathFactory) -> dict:
    """A pod of a release with the manual's values."""
    return first_pod(install(api, "locks", manuals_values(tmp_path_factory.mktemp("values"))))


@pytest.fixture(scope="module")
def nodes(api: Api, node_pod: dict, program: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("nodes")
    options = ["--issuers-file", issuers_file(api, node_pod, folder)]
    with Cluster(3, program, folder / "cluster", speaks_tls=True, options=options) as cluster:
        cluster.nodes[0].output(program, *shlex.split(manuals_key_command())[1:])
        yield cluster


@pytest.fixture(scope="module")
def job(api: Api) -> dict:
    """A pod of the namespace that has the manual's key."""
    return new_pod(api, NAMESPACE)


@pytest.fixture
def variables(api: Api, nodes: Cluster, job: dict, tmp_path: Path) -> dict[str, str]:
    """Those of a program in that pod."""
    (tmp_path / "token").write_text(token_of(api, job, AUDIENCE))
    return {"LOCKSTEAD_CA": str(nodes.certificates.ca), "LOCKSTEAD_KEY_FILE": str(tmp_path / "token")}


def install(api: Api, namespace: str, *values: str, helm: str = "helm") -> Release:
    api.add_namespace(namespace)
    release = Release(api, namespace, helm=helm)
    release.helm("install", "--no-hooks", *values)
    return release


def first_pod(release: Release) -> dict:
    return wait_for("a pod", lambda: release.pods().get(0))


def new_pod(api: Api, namespace: str) -> dict:
    api.add_namespace(namespace)
    return api.call("POST", "pods", namespace, body={"metadata": {"name": "job"}, "spec": pod_spec({"image": "job"})})


def token_of(api: Api, pod: dict, audience: str | None) -> str:
    """Makes the request that a kubelet makes for a projected token."""
    metadata = pod["metadata"]
    bound = {"apiVersion": "v1", "kind": "Pod", "name": metadata["name"], "uid": metadata["uid"]}
    body = {"spec": {"audiences": [audience] if audience else [], "boundObjectRef": bound}}
    name = f"{pod['spec']['serviceAccountName']}/token"
    return api.call("POST", "serviceaccounts", metadata["namespace"], name, body)["status"]["token"]


def projected_files(api: Api, pod: dict, source: dict) -> dict[str, str]:
    match source:
        case {"downwardAPI": {"items": items}}:
            fields = {f"metadata.annotations['{name}']": text for name, text in pod["metadata"]["annotations"].items()}
            return {item["path"]: fields[item["fieldRef"]["fieldPath"]] for item in items}
        case {"configMap": {"name": name, "items": items}}:
            found = wait_for(name, lambda: api.get("configmaps", pod["metadata"]["namespace"], name))
            return {item["path"]: found["data"][item["key"]] for item in items}
        case {"serviceAccountToken": token}:
            return {token["path"]: token_of(api, pod, token.get("audience"))}
    pytest.fail(f"an unknown source: {source}")


def issuers_file(api: Api, pod: dict, root: Path) -> Path:
    """Writes a node's volume `issuers` below `root`, and returns the file that its arguments name."""
    [node] = pod["spec"]["containers"]
    [mount] = [mount["mountPath"] for mount in node["volumeMounts"] if mount["name"] == "issuers"]
    [volume] = [volume for volume in pod["spec"]["volumes"] if volume["name"] == "issuers"]
    for source in volume["projected"]["sources"]:
        for name, text in projected_files(api, pod, source).items():
            file = Path(f"{root}{mount}", name)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text.replace("https://kubernetes.default.svc/", f"https://127.0.0.1:{PORT}/"))
    [option] = [word for word in node["args"] if word.startswith("--issuers-file=")]
    return Path(f"{root}{option.partition('=')[2]}")


def acquire(node: Node, token: str) -> tuple[int, dict]:
    """The status and the body of the response to an acquire within the scope of the manual's key."""
    body = json.dumps({"name": "billing/raw", "ttl_ms": 1_000, "wait_ms": 10_000})
    options = "--silent", "--cacert", node.certificates.ca, "--header", "@-", "--write-out", "\n%{http_code}"
    done = run("curl", *options, "--json", body, f"{node.url}/v1/locks/acquire", input=f"authorization: Bearer {token}")
    answer, _, status = done.stdout.rpartition("\n")
    return int(status), json.loads(answer)


def until_loaded(node: Node) -> None:
    wait_for("the signing keys", lambda: math.isfinite(metrics_of(node)[AGE]))


@pytest.mark.parametrize("helm", ["helm", "helm3"])
def test_a_node_accepts_the_file_of_each_kind_of_issuer(
    api: Api, nodes: Cluster, program: Path, tmp_path: Path, helm: str
) -> None:
    common = {"iss": "https://ci.example", "audience": 'a "b" \\ <c> $(POD_NAME)'}
    others = [
        common | {"name": "z", "jwks": "keys.json", "claim": "sub", "require": {"a.b/c": "true", "ref": "1"}},
        common | {"name": "a", "jwks": "https://ci.example/keys", "claim": "project_id", "ca_file": "ci.pem"},
    ]
    files = {
        "keys.json": run("kubectl", "get", "--raw=/openid/v1/jwks").stdout,
        "ci.pem": nodes.certificates.ca.read_text(),
    }
    pods = common | {"name": "pods", "iss": "https://kubernetes.example", "thisCluster": True}
    values = {"issuers": [*others, pods], "issuerFiles": files}
    (tmp_path / "values.json").write_text(json.dumps(values))
    release = install(api, f"kinds-{helm}", f"--values={tmp_path / 'values.json'}", helm=helm)

    file = issuers_file(api, first_pod(release), tmp_path)
    assert tomllib.loads(file.read_text())["issuer"][:2] == others
    assert {name: file.with_name(name).read_text() for name in files} == files
    options = "--bootstrap", "--data-dir", tmp_path / "data", "--tls-dir", nodes.certificates.of_nodes
    assert run(program, "serve", "--check", *options, "--issuers-file", file).stdout.startswith("ok: ")


def test_each_change_of_the_issuers_restarts_the_nodes_and_only_kubernetes_gets_a_token(api: Api) -> None:
    def template_after(*values: str) -> str:
        release.helm("upgrade", "--no-hooks", *values)
        return json.dumps(api.get("statefulsets", release.namespace, release.name)["spec"]["template"])

    release = install(api, "changes")
    entry = "name=ci", "iss=ci", "audience=locks", "claim=sub", "jwks=keys"
    without = template_after()
    first = template_after(*(f"issuers[0].{field}" for field in entry), "issuerFiles.keys=old")
    assert template_after() == first
    new_file = template_after("issuerFiles.keys=new")
    new_entry = template_after(*(f"issuers[0].{field}" for field in (*entry, "require.ref=main")))
    assert len({without, first, new_file, new_entry}) == 4
    assert "serviceAccountToken" not in new_entry
    assert template_after("--set-json=issuers=[]") == without


def test_each_node_loads_the_signing_keys_and_accepts_a_pods_token(api: Api, nodes: Cluster, job: dict) -> None:
    for node in nodes.nodes:
        until_loaded(node)
        status, answer = acquire(node, token_of(api, job, AUDIENCE))
        assert status == 200, answer


@pytest.mark.parametrize(("field", "reason"), [("token_file", "403"), ("ca_file", "certificate")])
def test_a_node_needs_both_files_to_load_the_signing_keys(
    api: Api, node_pod: dict, job: dict, program: Path, tmp_path: Path, field: str, reason: str
) -> None:
    file = issuers_file(api, node_pod, tmp_path)
    file.write_text("\n".join(line for line in file.read_text().splitlines() if field not in line))
    with Cluster(1, program, tmp_path / "cluster", speaks_tls=True, options=["--issuers-file", file]) as cluster:
        [node] = cluster.nodes

        def failures() -> str:
            return "\n".join(line for line in node.log.read_text().splitlines() if "signing keys" in line)

        assert reason in wait_for("the load to fail", failures)
        assert metrics_of(node)[AGE] == math.inf
        assert acquire(node, token_of(api, job, AUDIENCE))[0] == 503


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_pods_token_takes_a_lock(
    nodes: Cluster, drivers: dict[str, list], variables: dict[str, str], language: str
) -> None:
    name = f"billing/{language}"
    client = Driver(drivers[language], nodes.endpoints, environment=variables)
    try:
        held = client("acquire", name=name, ttl=600)
        expect(held, token=TOKEN)
        [holder] = nodes.get(name)["holders"]
        assert holder["key"] == KEY_NAME
        expect(client("acquire", name=f"shipping/{language}"), error="refused")
        expect(client("release", name=name, token=held["token"]))
        assert not nodes.get(name)["fences"]
    finally:
        client.kill()


def test_exec_takes_a_lock_with_a_pods_token(nodes: Cluster, program: Path, variables: dict[str, str]) -> None:
    command = program, "exec", "billing/exec", "--", program, "get", "billing/exec", "--json"
    environment = variables | {"LOCKSTEAD_ENDPOINTS": nodes.endpoints}
    [holder] = json.loads(subprocess.check_output(command, env=environment, timeout=PATIENCE))["holders"]
    assert holder["key"] == KEY_NAME
    assert not nodes.get("billing/exec")["fences"]


def expect_unauthenticated(nodes: Cluster, token: str, reason: str) -> None:
    for node in nodes.nodes:
        until_loaded(node)
        status, answer = acquire(node, token)
        assert status == 401, answer
        assert reason in json.dumps(answer)
        assert token not in json.dumps(answer) + node.log.read_text()


def test_a_token_for_the_api_server_is_refused(api: Api, nodes: Cluster, job: dict) -> None:
    expect_unauthenticated(nodes, token_of(api, job, None), "aud")


def test_a_namespace_without_a_key_is_refused(api: Api, nodes: Cluster) -> None:
    expect_unauthenticated(nodes, token_of(api, new_pod(api, "stranger"), AUDIENCE), "pods.stranger")


def test_a_namespace_whose_key_has_a_secret_is_refused(api: Api, nodes: Cluster) -> None:
    secret = nodes.certificates.new_key(nodes.endpoints, "pods.deploy", "acquire:billing/*")
    assert acquire(nodes.nodes[0], secret)[0] == 200
    expect_unauthenticated(nodes, token_of(api, new_pod(api, "deploy"), AUDIENCE), "--no-secret")
