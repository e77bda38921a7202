"""The chart against a real API server and its controllers, with Helm 4 and Helm 3. No pod runs."""

import base64
import itertools
import json
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.deploy.chart.control_plane import CONTROL_PLANE_TOOLS, HELM3, Release, run, wait_for
from tests.support.manual import mentioned
from tests.support.product import LAST_RELEASE_COMMIT, ROOT, under_test
from tests.support.tools import Debian

pytestmark = [pytest.mark.full, pytest.mark.needs(*CONTROL_PLANE_TOOLS, Debian("git"), HELM3)]

CHART = under_test().tree / "deploy/chart"
KEY = "keys.jobs.allow={acquire:jobs/*}"
MONITORING = "monitoring.serviceMonitor=true,monitoring.alerts=true,monitoring.labels.release=prometheus"
OWN_SECRETS = "tls.source=secret,tls.nodeSecret=our-node,tls.adminSecret=our-admin"
BACKUP = "backup.schedule=0 4 * * *,backup.claim=backups"
PODS = "issuers[0].name=pods,issuers[0].iss=kubernetes,issuers[0].audience=locks,issuers[0].thisCluster=true"
CI = "issuers[0].name=ci,issuers[0].iss=ci,issuers[0].audience=locks,issuers[0].claim=project_id"
VARIANTS = {
    "default": [],
    "one node": ["replicas=1", KEY],
    "five nodes without TLS": ["replicas=5,tls.source=none", MONITORING, BACKUP],
    "seven nodes": ["replicas=7", KEY, MONITORING, BACKUP],
    "cert-manager": ["tls.source=cert-manager", KEY, MONITORING, BACKUP],
    "own issuer": ["tls.source=cert-manager,tls.issuerRef.name=locks,tls.issuerRef.kind=ClusterIssuer"],
    "own Secrets": [OWN_SECRETS, KEY, "keys.jobs.existingSecret=ours", MONITORING, BACKUP],
    "restore": ["restore.secret=backup,restore.keys=keep"],
    "assigned user": [f"podSecurityContext.{field}=null" for field in ("runAsUser", "runAsGroup", "fsGroup")],
    "all else": [f"--values={Path(__file__).parent}/other-values.yaml"],
}
numbers = itertools.count()


@pytest.fixture(scope="module", autouse=True)
def _custom_resources(api):
    """Stand-ins that take any fields. The real definitions come only with their operators."""
    kinds = {
        "cert-manager.io": ["Certificate", "Issuer"],
        "monitoring.coreos.com": ["PrometheusRule", "ServiceMonitor"],
    }
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for group, names in kinds.items():
        for kind in names:
            definition = {
                "apiVersion": "apiextensions.k8s.io/v1",
                "kind": "CustomResourceDefinition",
                "metadata": {"name": f"{kind.lower()}s.{group}"},
                "spec": {
                    "group": group,
                    "scope": "Namespaced",
                    "names": {"kind": kind, "plural": f"{kind.lower()}s"},
                    "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
                },
            }
            run("kubectl", "create", "-f", "-", input=json.dumps(definition))
    run("kubectl", "wait", "--for=condition=Established", "crd", "--all")


@pytest.fixture
def release(api, request):
    namespace = f"test-{next(numbers)}"
    api.add_namespace(namespace)
    return Release(api, namespace, helm=getattr(request, "param", "helm"))


both_helms = pytest.mark.parametrize("release", ["helm", "helm3"], indirect=True)


def apply(release, manifests, *options, check=True):
    return release.kubectl("apply", "--warnings-as-errors", *options, "-f", "-", input=manifests, check=check)


def accepted(release, *values):
    """The objects of the chart as the server would store them, by kind."""
    manifests = release.helm("template", *values).stdout
    objects = {}
    for item in json.loads(apply(release, manifests, "--dry-run=server", "-o", "json").stdout)["items"]:
        objects.setdefault(item["kind"], []).append(item)
    return objects


def install(release, *values, replicas=3):
    release.helm("install", "--no-hooks", f"replicas={replicas}", *values)
    wait_for("the pods", lambda: len(release.pods()) == replicas)


def install_last_release(release, folder, replicas):
    run("git", "-C", ROOT, "archive", "--output", folder / "old.tar", LAST_RELEASE_COMMIT, "deploy")
    run("tar", "-xf", "old.tar", cwd=folder)
    old = [release.release, folder / "deploy/chart", "-n", release.namespace, f"--set=replicas={replicas}"]
    run(release.program, "install", "--no-hooks", *old)
    wait_for("the pods", lambda: len(release.pods()) == replicas)


def with_hooks(release, *words, jobs):
    """Runs Helm, and lets its scale-down Jobs succeed or fail, as the booleans in `jobs` say."""
    seen = {pod["metadata"]["uid"] for pod in release.api.list("pods", release.namespace)}

    def new_pods():
        pods = [pod["metadata"] for pod in release.api.list("pods", release.namespace)]
        return [pod for pod in pods if "job-name" in pod["labels"] and pod["uid"] not in seen]

    with ThreadPoolExecutor() as pool:
        helm = pool.submit(release.helm, *words, check=all(jobs))
        for succeeds in jobs:
            wait_for("the pod of a hook", lambda: helm.done() or new_pods())
            assert not helm.done(), helm.result()
            [pod] = new_pods()
            seen.add(pod["uid"])
            if not succeeds:
                no_retries = {"spec": {"backoffLimit": 0}}
                release.api.call("PATCH", "jobs", release.namespace, pod["labels"]["job-name"], no_retries)
            status = {"status": {"phase": "Succeeded" if succeeds else "Failed"}}
            release.api.call("PATCH", "pods", release.namespace, f"{pod['name']}/status", status)
        assert (helm.result().returncode == 0) == all(jobs)


def lasting_claims(release):
    """The UIDs of the claims, in the order of their names, without those that Kubernetes is about to delete."""
    claims = [claim["metadata"] for claim in release.api.list("persistentvolumeclaims", release.namespace)]
    return [claim["uid"] for claim in claims if not claim.keys() & {"deletionTimestamp", "ownerReferences"}]


def node_of(release):
    return release.api.get("statefulsets", release.namespace, release.name)["spec"]["template"]["spec"]["containers"][0]


def entries_of(source, release):
    """The variables that an item of `envFrom` stands for."""
    [(kind, reference)] = source.items()
    plural = {"configMapRef": "configmaps", "secretRef": "secrets"}[kind]
    found = release.api.get(plural, release.namespace, reference["name"])
    assert found or reference.get("optional"), f"the pod would wait for {source}"
    entries = (found or {}).get("data", {})
    return {key: base64.b64decode(value).decode() if kind == "secretRef" else value for key, value in entries.items()}


def may_create_a_cluster(release):
    """Whether a node that started now on an empty volume could create a cluster."""
    node, variables = node_of(release), {}
    for source in node["envFrom"]:
        variables |= entries_of(source, release)
    return "--bootstrap" in node["args"] or variables.get("LOCKSTEAD_BOOTSTRAP") == "true"


def mounted_secrets(workload):
    volumes = workload["spec"]["template"]["spec"].get("volumes", [])
    return {volume["secret"]["secretName"] for volume in volumes if "secret" in volume}


@both_helms
def test_the_chart_passes_lint_and_has_the_version_of_the_program(release):
    run(release.program, "lint", "--strict", CHART)
    version = re.search(r'^version = "(.+)"', (under_test().tree / "Cargo.toml").read_text(), re.MULTILINE)[1]
    shown = run(release.program, "show", "chart", CHART).stdout.splitlines()
    assert {f"version: {version}", f"appVersion: {version}"} <= set(shown)


@pytest.mark.parametrize("values", VARIANTS.values(), ids=VARIANTS)
def test_the_server_accepts_each_variant_under_the_restricted_profile(release, values):
    objects = accepted(release, *values)
    [nodes] = objects["StatefulSet"]
    assert not [name for name in mounted_secrets(nodes) if re.search("admin|key", name)]
    selectors = [service["spec"]["selector"] for service in objects["Service"]]
    selectors += [owner["spec"]["selector"]["matchLabels"] for owner in (nodes, *objects["PodDisruptionBudget"])]
    first_pod = nodes["spec"]["template"]["metadata"]["labels"] | {
        "statefulset.kubernetes.io/pod-name": f"{release.name}-0"
    }
    assert all(selector.items() <= first_pod.items() for selector in selectors)
    backups = [cron_job["spec"]["jobTemplate"] for cron_job in objects.get("CronJob", [])]
    spread = nodes["spec"]["template"]["spec"]["affinity"]["podAntiAffinity"]
    terms = [it["podAffinityTerm"] for it in spread["preferredDuringSchedulingIgnoredDuringExecution"]]
    terms += spread.get("requiredDuringSchedulingIgnoredDuringExecution", [])
    selectors += [term["labelSelector"]["matchLabels"] for term in terms]
    for job in backups:
        volumes = job["spec"]["template"]["spec"]["volumes"]
        assert {item["key"] for it in volumes for item in it.get("secret", {}).get("items", [])} <= {"ca.crt", "key"}
    for job in objects.get("Job", []) + backups:
        labels = job["spec"]["template"]["metadata"]["labels"]
        assert not any(selector.items() <= labels.items() for selector in selectors)
        assert f"{release.name}-ca-key" not in mounted_secrets(job)


@pytest.mark.parametrize(
    ("right", "wrong", "message"),
    [("runAsNonRoot", "runAsNoRoot", "unknown field"), ("drop: [ALL]", "drop: []", "restricted")],
)
def test_the_server_finds_the_fault_in_a_doctored_chart(release, right, wrong, message):
    manifests = release.helm("template").stdout.replace(right, wrong)
    done = apply(release, manifests, "--dry-run=server", check=False)
    assert done.returncode != 0
    assert message in done.stderr


def test_odd_release_names_get_valid_names_of_their_own(release):
    names = set()
    for name in ("a" * 53, "a" * 52 + "b", "lockstead" + "a" * 39, "1.locks", "1-locks", "123", "lockstead"):
        release.release = name
        names.add(accepted(release, KEY, MONITORING, BACKUP)["StatefulSet"][0]["metadata"]["name"])
    assert len(names) == 7
    # The controller adds labels that are longer than the name.
    release.release = "lockstead" + "a" * 39
    install(release)


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("replicas=2", "replicas"),
        ("replicas=0", "replicas"),
        ("replicaCount=3", "replicaCount"),
        ("tls.source=off", "source"),
        ("tls.source=secret", "needs tls.nodeSecret"),
        ("tls.nodeSecret=ours", "need tls.source=secret"),
        ("tls.issuerRef.name=ours", "needs tls.source=cert-manager"),
        ("tls.extraNames={Admin.lockstead}", "would be an administrator"),
        (f"tls.source=none,{KEY}", "keys need TLS"),
        ("keys.jobs.allow={write:jobs/*}", "allow"),
        ("keys.My_Key.allow={read:*}", "My_Key"),
        (f"tls.source=none,{PODS}", "issuers need TLS"),
        (f"{PODS},{PODS.replace('[0]', '[1]')}", "Two issuers have the name pods"),
        (f"{PODS},issuers[0].name=our.pods", "/issuers/0/name"),
        (f"{PODS},issuers[0].claim=email", "/issuers/0/claim"),
        (f"{PODS},issuers[0].require.ref_protected=true", "want string"),
        (f"{PODS},issuers[0].jwks=https://ci.example", "can't have jwks or ca_file"),
        (f"{PODS},issuers[0].audience=kubernetes", "needs an audience of its own"),
        (CI, "needs jwks and claim"),
        (f"{CI},issuers[0].jwks=http://ci.example", "must be an https:// URL"),
        (f"{CI},issuers[0].jwks=https://ci.example,issuers[0].ca_file=ca.pem", "must be a name in issuerFiles"),
        (f"{CI},issuers[0].jwks=https://ci.example,issuers[0].token_file=/tls/tls.key", "token_file"),
        (r"issuerFiles.issuers\.toml=x", "the chart uses that name"),
        ("extraArgs={--issuers-file=/data/x}", "set issuers"),
        ("restore.secret=backup", "needs restore.keys"),
        ("backup.schedule=@daily", "needs backup.claim"),
        ("backup.schedule=daily,backup.claim=backups", "schedule"),
        ("backup.schedule=@daily,backup.claim=data-locks-lockstead-0", "claim of a node"),
        (f"{BACKUP},backup.keep=-1", "keep"),
        (f"{BACKUP},keys.backup-cronjob.allow={{read:jobs/*}}", "must have read:*"),
        ("extraArgs={--node-id=1}", "can't have --node-id"),
        ("extraArgs={--holders-are-dead}", "can't have --holders-are-dead"),
        ("extraArgs={--redis-listen=0.0.0.0:6379}", "set redis.port"),
        ("extraEnv.LOCKSTEAD_BOOTSTRAP=yes", "can't have LOCKSTEAD_BOOTSTRAP"),
        ("extraEnv.JOIN=elsewhere", "can't have JOIN"),
        ("extraEnv.MALLOC_ARENA_MAX=1", "string"),
        ("tls.source=none,tls.publicSecret=ours", "needs TLS"),
        ("leaderPriorities={1,-1}", "minimum"),
        ("leaderPriorities={0},extraArgs={--leader-priority=2}", "would override leaderPriorities"),
        ("redis.port=7501", "neither 7401 nor 7501"),
        ("redis.port=379", "1024 or higher"),
        ("redis.defaultTtl=10m", "needs redis.port"),
        ("redis.port=6379,redis.defaultTtl=600", "defaultTtl"),
        ("podLabels.lockstead/size=x", "can't have lockstead/size"),
    ],
)
def test_wrong_values_are_refused(api, value, message):
    assert message in Release(api, "default").refusal("template", value)


def test_the_manuals_value_for_lock_metrics_reaches_the_nodes_as_one_argument(release, tmp_path):
    values = tmp_path / "values.yaml"
    values.write_text(mentioned("kubernetes.md", "Monitoring", "extraArgs:"))
    [node] = accepted(release, f"--values={values}")["StatefulSet"][0]["spec"]["template"]["spec"]["containers"]
    assert node["args"][-1] == "--lock-metrics=orders/,deploy/"


@both_helms
def test_redis_is_off_by_default_and_only_the_service_for_clients_leads_to_it(release):
    def redis(*values):
        objects = accepted(release, *values)
        [node] = objects["StatefulSet"][0]["spec"]["template"]["spec"]["containers"]
        targets = {port["name"]: port["containerPort"] for port in node["ports"]}
        routes = [
            (service["metadata"]["name"], port["port"], targets[port["targetPort"]])
            for service in objects["Service"]
            for port in service["spec"]["ports"]
            if port["name"] == "redis"
        ]
        return [word for word in node["args"] if "redis" in word], routes

    # After --reuse-values, the values may have no `redis`.
    assert redis() == redis("redis=null") == ([], [])
    assert redis("redis.port=6379") == (["--redis-listen=0.0.0.0:6379"], [(release.name, 6379, 6379)])
    options = ["--redis-listen=[::]:6380", "--redis-default-ttl=1m 30s"]
    assert redis(*VARIANTS["all else"]) == (options, [(release.name, 6380, 6380)])
    notes = release.helm("install", "--dry-run=server", "redis.port=6379").stdout
    assert f"rediss://{release.name}.{release.namespace}.svc.cluster.local:6379" in notes


def test_backups_are_off_by_default(release):
    # After --reuse-values, the values may have no `backup`.
    assert "CronJob" not in accepted(release) | accepted(release, "backup=null")
    assert "until you create the PersistentVolumeClaim" in release.helm("install", "--dry-run=server", BACKUP).stdout


def test_the_service_monitor_has_a_key_and_the_labels_that_the_alerts_use(release):
    objects = accepted(release, MONITORING)
    monitor = objects["ServiceMonitor"][0]["spec"]
    [endpoint] = monitor["endpoints"]
    labels = {rule["targetLabel"]: rule.get("replacement") for rule in endpoint["relabelings"]}
    assert labels["cluster"] == f"{release.namespace}/{release.name}"
    wanted = monitor["selector"]["matchLabels"].items()
    [service] = [service for service in objects["Service"] if wanted <= service["metadata"]["labels"].items()]
    assert service["spec"]["publishNotReadyAddresses"]

    secrets = {secret["metadata"]["name"]: secret.get("data") for secret in objects["Secret"]}
    key, ca = endpoint["authorization"]["credentials"], endpoint["tlsConfig"]["ca"]["secret"]
    assert list(secrets[key["name"]]) == [key["key"]]
    assert list(secrets[ca["name"]]) == [ca["key"]]
    assert any(key["name"] in mounted_secrets(job) for job in objects["Job"])

    rules = [rule for group in objects["PrometheusRule"][0]["spec"]["groups"] for rule in group["rules"]]
    source = (under_test().tree / "deploy/prometheus/alerts.yml").read_text()
    assert [rule["alert"] for rule in rules] == re.findall(r"- alert: (\w+)", source)
    assert f'job="{labels["job"]}"' in rules[0]["expr"]
    assert "{{ $labels.instance }}" in rules[0]["annotations"]["summary"]


@both_helms
def test_the_ca_and_the_keys_last_over_upgrade_rollback_and_reinstall(release):
    def secrets(*suffixes):
        return [release.secret(suffix) for suffix in suffixes]

    install(release, KEY)
    lasting, certificates = secrets("ca-key", "ca", "key-jobs"), secrets("node", "admin")
    assert all(lasting)
    release.helm("upgrade", "--no-hooks", "replicas=5")
    assert secrets("ca-key", "ca", "key-jobs", "node", "admin") == lasting + certificates
    with_hooks(release, "rollback", jobs=[True, True])
    release.uninstall()
    assert release.claims() == [0, 1, 2]
    install(release, KEY)
    assert secrets("ca-key", "ca", "key-jobs") == lasting


@both_helms
def test_a_rollback_brings_back_a_key_that_was_taken_out_of_the_values(release):
    install(release, KEY)
    key = release.secret("key-jobs")
    release.helm("upgrade", "--no-hooks", "--reset-values")
    if release.program == "helm3":
        # It can't take a kept object back. The manual says what to do.
        assert "no Secret with the name" in release.refusal("rollback", "1", "--no-hooks")
        release.kubectl("delete", f"secret/{release.name}-key-jobs")
    release.helm("rollback", "1", "--no-hooks")
    assert release.secret("key-jobs") == key


@both_helms
def test_an_upgrade_renews_a_certificate_that_is_old_or_missing_or_has_other_names(release, tmp_path):
    install(release)
    ca = tmp_path / "ca.pem"
    ca.write_bytes(release.secret("ca")["ca.crt"])

    def check_renewed(*values, host="localhost"):
        old = seen[-1]
        release.helm("upgrade", "--no-hooks", *values)
        seen.append(release.secret("node")["tls.crt"].decode())
        assert seen[-1] != old
        run("openssl", "verify", "-CAfile", ca, "-verify_hostname", host, input=seen[-1])

    seen = [release.secret("node")["tls.crt"].decode()]
    secret = f"secret/{release.name}-node"
    # As if time had passed. Helm 4 notices that somebody else has written the annotation.
    release.kubectl("annotate", "--overwrite", secret, "lockstead/renew-after=1")
    check_renewed(*(["--force-conflicts"] if release.program == "helm" else []))
    release.kubectl("delete", secret)
    check_renewed(host=f"{release.name}.{release.namespace}")
    check_renewed("tls.extraNames={locks.example.com}", host="locks.example.com")


@both_helms
@pytest.mark.parametrize(("before", "after"), [(1, 3), (3, 1)])
def test_scaling_to_or_from_one_node_is_refused(release, before, after):
    install(release, replicas=before)
    assert "to or from one node" in release.refusal("upgrade", f"replicas={after}")
    release.uninstall()
    assert "to or from one node" in release.refusal("install", f"replicas={after}")


@pytest.mark.parametrize(("before", "after"), [(1, 3), (3, 1)])
def test_without_lookup_the_server_refuses_to_scale_to_or_from_one_node(release, before, after):
    apply(release, release.helm("template", OWN_SECRETS, f"replicas={before}").stdout)
    done = apply(release, release.helm("template", OWN_SECRETS, f"replicas={after}").stdout, check=False)
    assert "updates to statefulset spec for fields other than" in done.stderr
    assert release.api.get("statefulsets", release.namespace, release.name)["spec"]["replicas"] == before
    assert "Job" not in accepted(Release(release.api, release.namespace, "other"), "replicas=1")


@both_helms
def test_members_are_removed_before_an_upgrade_only_if_it_shrinks_and_before_every_rollback(release):
    def events(*values):
        manifests = release.helm("upgrade", "--dry-run=server", *values).stdout
        return set(re.search(r"(?s)kind: Job.*?helm.sh/hook: (\S+)", manifests)[1].split(","))

    install(release, replicas=5)
    assert events() == {"post-upgrade", "pre-rollback", "post-rollback"}
    assert events("replicas=3") == {"pre-upgrade", "post-upgrade", "pre-rollback", "post-rollback"}


@both_helms
@pytest.mark.parametrize("replicas", [1, 3])
def test_the_cluster_exists_from_the_first_upgrade_that_finds_a_ready_pod(release, replicas):
    def exists_after_upgrade(*values):
        release.helm("upgrade", "--no-hooks", *values)
        return not may_create_a_cluster(release)

    def set_ready(count):
        status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(bool(count))}]}
        release.kubectl("patch", f"pod/{release.name}-0", "--subresource=status", "-p", json.dumps({"status": status}))
        nodes = ("statefulsets", release.namespace, release.name)
        wait_for("the count", lambda: release.api.get(*nodes)["status"].get("readyReplicas", 0) == count)

    install(release, replicas=replicas)
    assert not exists_after_upgrade()
    set_ready(1)
    assert exists_after_upgrade()
    set_ready(0)
    assert exists_after_upgrade()
    release.kubectl("delete", f"secret/{release.name}-exists")
    assert exists_after_upgrade()
    assert not exists_after_upgrade("existingCluster=false")
    assert exists_after_upgrade("existingCluster=true")


@both_helms
def test_the_cluster_still_exists_after_a_rollback_but_not_after_an_uninstall(release):
    install(release)
    release.helm("upgrade", "--no-hooks", "existingCluster=true")
    for step in ("rollback", "1"), ("upgrade",), ("rollback", "1"), ("rollback", "2"):
        release.helm(*step, "--no-hooks")
        assert not may_create_a_cluster(release), step
    release.uninstall()
    install(release)
    assert may_create_a_cluster(release)


@pytest.mark.parametrize("options", [[], ["--server-side"]], ids=["client-side", "server-side"])
def test_without_lookup_the_cluster_exists_until_the_values_deny_it(release, options):
    for values, expected in [("null", True), ("true", False), ("null", False), ("false", True)]:
        apply(release, release.helm("template", OWN_SECRETS, f"existingCluster={values}").stdout, *options)
        assert may_create_a_cluster(release) == expected, values


@both_helms
def test_the_cluster_still_exists_after_a_rollback_to_the_last_release(release, tmp_path):
    install_last_release(release, tmp_path, replicas=3)
    release.helm("upgrade", "--no-hooks", "existingCluster=true")
    release.helm("rollback", "--no-hooks")
    assert not may_create_a_cluster(release)
    release.helm("rollback", "2", "--no-hooks")
    assert not may_create_a_cluster(release)


def test_changes_that_the_nodes_would_not_survive_are_refused(release):
    install(release, replicas=7)
    assert "can't change tls.source" in release.refusal("upgrade", "tls.source=none")
    assert "must stay cluster.local" in release.refusal("upgrade", "clusterDomain=example.org")
    assert "in two steps" in release.refusal("upgrade", "replicas=3")
    release.kubectl("delete", f"secret/{release.name}-admin")
    assert "Upgrade with replicas=7 first" in release.refusal("upgrade", "replicas=5")
    release.uninstall()
    assert "Install with replicas=7" in release.refusal("install", "replicas=3")
    assert "must stay cluster.local" in release.refusal("install", "replicas=7,clusterDomain=example.org")
    assert "needs empty volumes" in release.refusal("install", "replicas=7,restore.secret=backup,restore.keys=keep")


@both_helms
@pytest.mark.parametrize("replicas", [1, 5])
def test_scaling_to_zero_keeps_the_claims_also_with_an_upgrade_meanwhile(release, replicas, tmp_path):
    install_last_release(release, tmp_path, replicas)
    claims = lasting_claims(release)
    assert len(claims) == replicas
    release.helm("upgrade", "--no-hooks")
    release.scale(0)
    assert lasting_claims(release) == claims
    if replicas == 5:
        assert "Upgrade with replicas=5 first" in release.refusal("upgrade", "replicas=3")
    with_hooks(release, "upgrade", jobs=[True] if replicas == 5 else [])
    wait_for("the pods", lambda: len(release.pods()) == replicas)
    assert lasting_claims(release) == claims


def test_helm_4_must_be_forced_after_a_scaler_that_patches_the_statefulset(release):
    install(release, replicas=5)
    release.api.call("PATCH", "statefulsets", release.namespace, release.name, {"spec": {"replicas": 0}})
    wait_for("the pods to go", lambda: not release.pods())
    assert "conflict" in release.refusal("upgrade", "--no-hooks")
    release.helm("upgrade", "--no-hooks", "--force-conflicts")
    wait_for("the pods", lambda: len(release.pods()) == 5)


@both_helms
def test_claims_are_deleted_only_after_their_members_are_removed(release):
    install(release, replicas=5)
    claims = lasting_claims(release)
    with_hooks(release, "upgrade", "replicas=3", jobs=[False])
    with_hooks(release, "upgrade", "replicas=3", jobs=[True, False])
    release.helm("upgrade", "--no-hooks", "replicas=3")
    with_hooks(release, "rollback", jobs=[True, False])
    # Helm leaves that rollback pending.
    release.helm("rollback", "4", "--no-hooks")
    assert lasting_claims(release) == claims
    assert "To finish it, upgrade with replicas=3" in release.refusal("upgrade", "replicas=5")

    with_hooks(release, "upgrade", "replicas=3", jobs=[True])
    assert release.claims() == [0, 1, 2]
    release.scale(0)
    assert lasting_claims(release) == claims[:3]


@both_helms
def test_without_lookup_no_placeholder_can_become_a_claim(release):
    assert "lockstead-placeholder" in release.helm("install", "--dry-run=server").stdout
    assert "PersistentVolumeClaim" not in accepted(release)


@both_helms
def test_a_new_statefulset_with_larger_volumes_keeps_the_pods_and_the_claims(release):
    def owned_pods():
        return {pod["metadata"]["uid"] for pod in release.pods().values() if pod["metadata"].get("ownerReferences")}

    install(release)
    pods = owned_pods()
    claims = lasting_claims(release)
    assert "updates to statefulset spec" in release.refusal("upgrade", "--no-hooks", "storage.size=5Gi")
    release.kubectl("delete", f"statefulset/{release.name}", "--cascade=orphan")
    with_hooks(release, "upgrade", "storage.size=5Gi", jobs=[True])
    wait_for("the StatefulSet to adopt the pods", lambda: owned_pods() == pods)
    assert lasting_claims(release) == claims
