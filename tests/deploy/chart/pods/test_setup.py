"""Installs: the notes, `helm template`, own Secrets, API keys, a new CA, leader priorities and a public certificate."""

import re
import socket
import ssl

import lockstead
import pytest

from tests.deploy.chart.control_plane import run, wait_for
from tests.deploy.chart.pods.cluster import BACKUP, KEY, MARKS, PAGE
from tests.deploy.chart.pods.hosts import DOMAIN
from tests.support.manual import mentioned, printed

pytestmark = MARKS


def test_the_notes_work_and_prometheus_could_scrape(cluster):
    notes = cluster.install("keys.prometheus.allow={read:*}")
    wait, forward, *use = re.findall(r"(?m)^  ((?:kubectl|\(umask|export|lockstead) .*)", notes)
    cluster.shell(wait)
    with cluster.forwarding(forward):
        assert "I have the lock" in cluster.shell("\n".join(use)).stdout

    cluster.settled(3)
    assert len({cluster.host_of(ordinal) for ordinal in range(3)}) == 3
    assert b"lockstead_voters 3" in cluster.get("/metrics", cluster.secret("key-prometheus")["key"])


def test_under_helm_template_a_cluster_is_created_only_in_time_and_keeps_its_ca(cluster):
    def sync(*values):
        manifests = cluster.helm("template", "--no-hooks", f"clusterDomain={DOMAIN}", *values).stdout
        return cluster.kubectl("apply", "-f", "-", input=manifests, check=False)

    cluster.add_volumes(4)
    assert sync().returncode == 0
    wait_for("the nodes to wait", lambda: all("--bootstrap-until" in cluster.log(ordinal) for ordinal in range(3)))
    assert "field is immutable" in sync("bootstrapUntil=2999-01-01T00:00:00Z").stderr
    cluster.kubectl("delete", "pods", "--all")
    founders = cluster.settled(3)
    key = cluster.as_admin("lockstead key new jobs --allow 'acquire:jobs/*'").stdout.strip().encode()
    with cluster.holding(key):
        # The time is in the past again. A new pod reads the Secrets afresh, and must be able to join.
        assert "field is immutable" in sync().stderr
        cluster.lose_volume(2)
        assert cluster.settled(3)[2] != founders[2]


def test_a_new_ca_keeps_the_locks_and_leaves_no_key_to_a_thief(cluster):
    place = "kubernetes-reference.md", "Replace the CA"
    cluster.install("replicas=1", KEY)
    only = cluster.settled(1)
    token = cluster.client().acquire("jobs/kept", ttl=600)
    cluster.file("stolen.pem", cluster.secret("admin")["tls-combined.pem"])
    made = cluster.as_admin("lockstead key new thief --allow 'acquire:jobs/*'").stdout.strip().encode()
    stolen = cluster.secret("key-jobs")["key"]
    as_thief = "LOCKSTEAD_CERT=stolen.pem lockstead key list --timeout 3s"
    cluster.as_admin(as_thief)

    cluster.shell(printed(*place, 0))
    cluster.shell(printed(*place, 1))
    assert cluster.settled(1) == only
    cluster.as_admin("lockstead key revoke thief; lockstead key rotate jobs --overlap 0")
    cluster.kubectl("delete", f"secret/{cluster.name}-key-jobs")
    cluster.shell(mentioned(*place, "helm upgrade"))
    cluster.client().renew("jobs/kept", token)
    assert cluster.as_admin(as_thief, check=False).returncode != 0
    for key in made, stolen:
        with pytest.raises(lockstead.Refused):
            cluster.client(key).acquire("jobs/other")


def test_one_node_runs_on_own_secrets_and_a_changed_key_is_rotated(cluster):
    names = f"*.{cluster.name}-nodes.{cluster.namespace}.svc.{DOMAIN},{cluster.service},localhost"
    certs = cluster.folder / "certs"
    run(cluster.lockstead, "cert", "new", certs, "--node", names)
    ca, node = (certs / "ca.pem").read_bytes(), next(certs.glob("*/node.pem")).read_bytes()
    old, new = b"lsk_" + b"a" * 32, b"lsk_" + b"b" * 32
    for name, entries in {
        "our-node": {"ca.crt": ca, "tls.crt": node, "tls.key": node},
        "our-admin": {"ca.crt": ca, "tls-combined.pem": (certs / "admin.pem").read_bytes()},
        "our-key": {"key": old},
        f"{cluster.name}-ca": {"ca.crt": ca},
    }.items():
        cluster.api.put_secret(cluster.namespace, name, entries)
    cluster.admin_secret = "our-admin"
    secrets = "tls.source=secret,tls.nodeSecret=our-node,tls.adminSecret=our-admin"
    own_key = "keys.jobs.existingSecret=our-key,keys.jobs.overlap=0"
    volume = cluster.add_claim_for_backups()
    cluster.install("replicas=1,listen=[::]", secrets, KEY, own_key, BACKUP, "backup.keep=0")
    only = cluster.settled(1)
    assert cluster.back_up("first")
    assert list(volume.glob("*.backup"))
    token = cluster.client(old).acquire("jobs/one", ttl=600)

    cluster.api.put_secret(cluster.namespace, "our-key", {"key": new})
    cluster.helm("upgrade", "extraArgs={--log-format=json}")
    assert cluster.settled(1) == only
    cluster.client(new).renew("jobs/one", token)
    with pytest.raises(lockstead.Refused):
        cluster.client(old).renew("jobs/one", token)

    cluster.helm("upgrade", "keys.jobs.allow={acquire:jobs/one,acquire:reports/*}")
    cluster.client(new).renew("jobs/one", token)
    cluster.client(new).acquire("reports/one")
    with pytest.raises(lockstead.Refused):
        cluster.client(new).acquire("jobs/two")

    cluster.api.put_secret(cluster.namespace, "our-key", {"key": b"too short"})
    assert f"{cluster.name}-keys" in cluster.refusal("upgrade")
    assert "lsk_" in cluster.shell(mentioned(PAGE, "API keys", "kubectl logs")).stdout


def test_the_preferred_pod_leads_and_a_public_certificate_is_served(cluster):
    def leader():
        return cluster.ask("status").get("leader")

    name = "locks.example.com"
    # Not by `lockstead cert new`, which adds localhost. The administrator calls that name, and trusts another CA.
    request = f"req -x509 -newkey rsa:2048 -noenc -keyout - -subj /CN={name} -addext subjectAltName=DNS:{name}"
    public = run("openssl", *request.split(), "-addext", "basicConstraints=CA:FALSE").stdout.encode()
    cluster.api.put_secret(cluster.namespace, "public", {"tls-combined.pem": public})
    cluster.install("tls.publicSecret=public", "leaderPriorities={0,0}")
    voters = cluster.settled(3)
    wait_for("the third pod to lead", lambda: leader() == voters[2])
    context = ssl.create_default_context(cafile=cluster.file("public.pem", public))
    context.wrap_socket(socket.create_connection((cluster.service, 7401), 10), server_hostname=name).close()

    cluster.helm("upgrade", "leaderPriorities={2}")
    cluster.settled(3)
    wait_for("the first pod to lead", lambda: leader() == voters[0])
