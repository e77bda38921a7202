"""The chart's pods and hooks, run from the image. Helm and the controllers are real, and kubelet.py runs the pods."""

import json
import os
import re
import socket
import ssl
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import lockstead
import pytest

from tests.deploy.chart import kubelet as stand_in
from tests.deploy.chart.control_plane import CONTROL_PLANE_TOOLS, Release, run, wait_for
from tests.support.packaging import IMAGE_TOOLS, make_release
from tests.support.tools import Debian

KUBELET_TOOLS = Debian("dnsmasq=dnsmasq-base", "/usr/share/doc/busybox-static=busybox-static")
pytestmark = [pytest.mark.full, pytest.mark.needs(*CONTROL_PLANE_TOOLS, KUBELET_TOOLS, *IMAGE_TOOLS)]

DOMAIN = "k8s.example"
KEY = "keys.jobs.allow={acquire:jobs/*}"
BACKUP = "backup.schedule=@yearly,backup.claim=backups"
# Shorter than the wait for a lost member, so the lock lasts only if it is renewed meanwhile.
TTL_S = 15
REMOVED = 12


@pytest.fixture(scope="session")
def image_archive(tmp_path_factory):
    """Its wider scope makes it come before the sandbox, in which cargo could fetch nothing."""
    folder = tmp_path_factory.mktemp("image")
    make_release(folder, "image")
    [archive] = folder.glob("lockstead-*-image-*.tar")
    return archive


@pytest.fixture(scope="module")
def kubelet(image_archive, sandbox, api, tmp_path_factory):
    with stand_in.kubelet(sandbox, api, image_archive, tmp_path_factory.mktemp("kubelet"), DOMAIN) as running:
        yield running


@pytest.fixture
def cluster(kubelet, tmp_path, request):
    namespace = re.sub("_", "-", request.node.name)[5:35].strip("-")
    kubelet.api.add_namespace(namespace)
    kubelet.exits.clear()
    cluster = Cluster(kubelet, namespace, tmp_path)
    yield cluster
    # pytest shows this only if the test has failed.
    for log in sorted(kubelet.folder.glob(f"{namespace}.*.log")):
        print(f"--- {log.name}", *log.read_text().splitlines()[-25:], sep="\n")
    assert not kubelet.errors
    cluster.helm("uninstall", "--ignore-not-found")
    wait_for("the pods to go", lambda: not cluster.pods())


class Cluster(Release):
    def __init__(self, kubelet, namespace, folder):
        super().__init__(kubelet.api, namespace)
        self.kubelet, self.folder = kubelet, folder
        self.host = f"{self.name}.{namespace}.svc.{DOMAIN}"
        self.scheme, self.admin_secret = "https", f"{self.name}-admin"

    def install(self, *values):
        return self.helm("install", f"clusterDomain={DOMAIN}", *values).stdout

    def file(self, name, content):
        (self.folder / name).write_bytes(content)
        return self.folder / name

    def forwarded(self, *command, **options):
        """Runs a command as through `kubectl port-forward`: localhost is the first pod, and no name resolves."""
        network = self.kubelet.pods[self.pods()[0]["metadata"]["uid"]].network
        script = 'mount --bind /dev/null /etc/resolv.conf && exec "$@"'
        inside = ["nsenter", f"--net=/run/netns/{network}", "unshare", "--mount", "sh", "-c", script, "-"]
        return run(*inside, *command, cwd=self.folder, **options)

    def admin(self, *words, check=True):
        options = [f"--endpoints={self.scheme}://localhost:7401"]
        if self.scheme == "https":
            secret = self.api.secret(self.namespace, self.admin_secret)
            options += [f"--ca={self.file('ca.pem', secret['ca.crt'])}"]
            options += [f"--cert={self.file('admin.pem', secret['tls-combined.pem'])}"]
        return self.forwarded(self.kubelet.image.root / "lockstead", *words, *options, check=check)

    def client(self, key=None):
        """A program that has the client Service, the CA and an API key."""
        key = key or self.secret("key-jobs")["key"]
        ca = self.file("client-ca.pem", self.secret("ca")["ca.crt"])
        return lockstead.Client(f"https://{self.host}:7401", ca=str(ca), key=key.decode())

    def voters(self):
        """The ID of each voter by its ordinal, or nothing while there are other members."""
        done = self.admin("status", "--json", check=False)
        members = json.loads(done.stdout)["members"] if done.returncode == 0 else []
        if any(member["role"] == "learner" for member in members):
            return {}
        return {int(re.search(r"-(\d)\.", member["api"])[1]): member["id"] for member in members}

    def settled(self, replicas):
        """Waits until there are so many ready pods, claims and voters, and returns the voters."""

        def is_rolled_out():
            assert not self.kubelet.errors
            found = self.api.get("statefulsets", self.namespace, self.name)
            counts = {found["status"].get(key) for key in ("replicas", "readyReplicas", "updatedReplicas")}
            return found["status"].get("observedGeneration") == found["metadata"]["generation"] and counts == {replicas}

        ordinals = list(range(replicas))
        wait_for(f"{replicas} ready pods", is_rolled_out)
        wait_for(f"{replicas} claims", lambda: self.claims() == ordinals)
        wait_for(f"{replicas} voters", lambda: sorted(self.voters()) == ordinals)
        return self.voters()

    def addresses(self):
        return {ordinal: pod["status"]["podIP"] for ordinal, pod in self.pods().items()}

    def lose_volume(self, ordinal):
        self.kubectl("delete", "--wait=false", f"pvc/data-{self.name}-{ordinal}")
        self.kubectl("delete", f"pod/{self.name}-{ordinal}")

    def add_claim_for_backups(self):
        """Returns the folder of its volume."""
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        body = {"metadata": {"name": "backups"}, "spec": spec}
        claim = self.api.call("POST", "persistentvolumeclaims", self.namespace, body=body)
        return self.kubelet.folder / f"volume-{claim['metadata']['uid']}"

    def back_up(self, name):
        """Runs the CronJob now, without retries. Says whether the Job has succeeded."""
        words = "create", "job", name, f"--from=cronjob/{self.name}-backup", "--dry-run=client", "-o", "json"
        job = json.loads(self.kubectl(*words).stdout)
        job["spec"]["backoffLimit"] = 0
        self.api.call("POST", "jobs", self.namespace, body=job)

        def ends():
            conditions = self.api.get("jobs", self.namespace, name)["status"].get("conditions", [])
            return {condition["type"] for condition in conditions} & {"Complete", "Failed"}

        return wait_for("the Job to end", ends) == {"Complete"}

    def exit_codes(self):
        """Those of the nodes."""
        return {code for pod, code in self.kubelet.exits if re.fullmatch(rf"{self.name}-\d", pod)}

    def served_certificate(self, address):
        context = ssl.create_default_context(cadata=self.secret("ca")["ca.crt"].decode())
        with context.wrap_socket(socket.create_connection((address, 7401), 10), server_hostname=self.name) as tls:
            return tls.getpeercert(binary_form=True)


def test_a_lock_stays_held_through_restarts_a_lost_volume_and_scaling(cluster, capsys):
    @contextmanager
    def step(what):
        begun = time.monotonic()
        yield
        assert lock.held, f"{what}: the lock was lost: {lock.lost_reason}"
        assert [holder["fence"] for holder in rival.get("jobs/long")["holders"]] == [lock.fence]
        with pytest.raises(lockstead.Held):
            rival.acquire("jobs/long")
        with capsys.disabled():
            print(f"\n{time.monotonic() - begun:5.0f} s  {what}", end="")

    cluster.install(KEY)
    founders = cluster.settled(3)
    rival = cluster.client()
    with cluster.client().lock("jobs/long", ttl=TTL_S) as lock:
        with step("the keys are applied again"):
            keys = json.loads(cluster.admin("key", "list", "--json").stdout)["keys"]
            cluster.helm("upgrade")
            assert json.loads(cluster.admin("key", "list", "--json").stdout)["keys"] == keys
            assert [code for pod, code in cluster.kubelet.exits if "-keys-" in pod] == [0, 0]

        with step("a rolling restart, with new addresses"):
            old = cluster.addresses()
            cluster.helm("upgrade", "extraArgs={--log-format=json}")
            assert cluster.settled(3) == founders
            assert not set(old.values()) & set(cluster.addresses().values())

        with step("a lost volume"):
            leader = json.loads(cluster.admin("status", "--json").stdout)["leader"]
            [lost] = [ordinal for ordinal, node in founders.items() if node == leader]
            cluster.lose_volume(lost)
            three = cluster.settled(3)
            assert [ordinal for ordinal in three if three[ordinal] != founders[ordinal]] == [lost]

        unmoved = cluster.addresses()
        with step("3 -> 5"):
            cluster.helm("upgrade", "replicas=5")
            five = cluster.settled(5)

        with step("5 -> 3, with the leader among those that go"):
            # On a busy machine the outcome may be unknown. The command then says to repeat it.
            wait_for("the transfer", lambda: cluster.admin("member", "transfer", five[4], check=False).returncode == 0)
            cluster.helm("upgrade", "replicas=3")
            assert cluster.settled(3) == three

        with step("3 -> 5 again"):
            cluster.helm("upgrade", "replicas=5")
            assert cluster.settled(5).items() & five.items() == three.items()

        with step("5 -> 3 by a rollback"):
            cluster.helm("rollback")
            assert cluster.settled(3) == three
        assert cluster.addresses() == unmoved, "scaling restarts no node"

        with step("a renewed certificate"):
            cluster.kubectl("delete", f"secret/{cluster.name}-node")
            cluster.helm("upgrade")
            new = {ssl.PEM_cert_to_DER_cert(cluster.secret("node")["tls.crt"].decode())}
            wait_for("the new certificate", lambda: set(map(cluster.served_certificate, unmoved.values())) == new)
    assert cluster.exit_codes() == {0, REMOVED}


def test_a_pod_that_joins_after_the_first_hook_is_removed_by_the_second(cluster):
    late = {f"{cluster.name}-3", f"{cluster.name}-4"}
    cluster.install()
    three = cluster.settled(3)
    cluster.kubelet.unschedulable |= late
    cluster.helm("upgrade", "replicas=5")
    cluster.kubelet.exits.clear()
    cluster.kubelet.hides_successes = True
    with ThreadPoolExecutor() as pool:
        upgrade = pool.submit(cluster.helm, "upgrade", "replicas=3")
        wait_for("the hook to end", lambda: cluster.kubelet.exits)
        cluster.kubelet.unschedulable -= late
        cluster.settled(5)
        cluster.kubelet.hides_successes = False
        upgrade.result()
    assert cluster.settled(3) == three


def test_a_reinstall_keeps_the_locks_and_a_restore_keeps_the_keys(cluster):
    volume = cluster.add_claim_for_backups()
    cluster.install(KEY, BACKUP)
    founders = cluster.settled(3)
    key, client = cluster.secret("key-jobs")["key"], cluster.client()
    token = client.acquire("jobs/kept", ttl=600)
    fence = client.get("jobs/kept")["holders"][0]["fence"]
    assert cluster.back_up("first")
    [backup] = volume.glob("*.backup")

    cluster.uninstall()
    cluster.install(KEY)
    assert cluster.settled(3) == founders
    client.renew("jobs/kept", token)

    cluster.uninstall()
    cluster.kubectl("delete", "pvc", "-l", f"app.kubernetes.io/instance={cluster.release}")
    cluster.kubectl("create", "secret", "generic", "backup", f"--from-file=backup={backup}")
    cluster.install(KEY, "restore.secret=backup,restore.keys=keep")
    restored = cluster.settled(3)
    with pytest.raises(lockstead.Error, match="restore"):
        cluster.client(key).acquire("jobs/kept")
    cluster.helm("upgrade", "restore.secret=")
    assert cluster.settled(3) == restored
    cluster.admin("hold-off", "end", "--confirm", json.loads(cluster.admin("status", "--json").stdout)["cluster_id"])
    with cluster.client(key).lock("jobs/kept") as lock:
        assert lock.fence > fence
    cluster.admin("upgrade", "finish")


def test_old_backups_are_deleted_only_after_a_good_one(cluster):
    def runs():
        return {file.name.split(".")[2].split("-")[0] for file in volume.glob("*.backup")}

    volume, cluster.scheme = cluster.add_claim_for_backups(), "http"
    cluster.install("tls.source=none", BACKUP, "backup.keep=2")
    cluster.settled(3)
    assert cluster.back_up("a")
    (volume / f"other.{cluster.name}.foreign.backup").touch()
    assert cluster.back_up("b")
    assert cluster.back_up("c")
    assert runs() == {"b", "c", "foreign"}

    # On a full volume a save begins, and can't end.
    full = cluster.folder / "full"
    full.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=8k", "tmpfs", full)
    run("cp", "--archive", *volume.glob("*.backup"), full)
    run("mount", "--bind", full, volume)
    assert not cluster.back_up("full")
    assert runs() == {"b", "c", "foreign"}
    run("umount", volume, full)

    cluster.kubelet.unschedulable |= {f"{cluster.name}-1", f"{cluster.name}-2"}
    cluster.kubectl("delete", f"pod/{cluster.name}-2")
    assert cluster.back_up("d"), "two nodes are a quorum"
    cluster.kubectl("delete", f"pod/{cluster.name}-1")
    wait_for("the quorum to end", lambda: cluster.admin("status", check=False).returncode)
    assert not cluster.back_up("e")
    assert runs() == {"c", "d", "foreign"}
    cluster.kubelet.unschedulable.clear()


def test_empty_volumes_create_no_cluster_after_a_rollback(cluster):
    cluster.install("tls.source=none,replicas=1")
    cluster.scheme = "http"
    cluster.settled(1)
    cluster.helm("upgrade")
    cluster.helm("rollback", "1")
    cluster.lose_volume(0)
    log = cluster.kubelet.folder / f"{cluster.namespace}.{cluster.name}-0.log"
    wait_for("the node to wait", lambda: "--existing-cluster forbids creating one" in log.read_text())


def test_the_notes_work_and_prometheus_could_scrape(cluster):
    notes = cluster.install("keys.prometheus.allow={read:*}")
    cluster.settled(3)
    commands = [line for line in notes.splitlines() if re.match(r"  (kubectl|\(umask|export|lockstead) ", line)]
    fetch = [line for line in commands if "kubectl" in line and "port-forward" not in line]
    run("sh", "-ec", "\n".join(fetch), cwd=cluster.folder)
    environment = os.environ | {"PATH": f"{cluster.kubelet.image.root}:{os.environ['PATH']}"}
    use = "\n".join(line for line in commands if "kubectl" not in line)
    assert "I have the lock" in cluster.forwarded("sh", "-ec", use, env=environment).stdout

    context = ssl.create_default_context(cadata=cluster.secret("ca")["ca.crt"].decode())
    headers = {"authorization": f"Bearer {cluster.secret('key-prometheus')['key'].decode()}"}
    request = urllib.request.Request(f"https://{cluster.host}:7401/metrics", headers=headers)
    assert b"lockstead_voters 3" in urllib.request.urlopen(request, context=context, timeout=10).read()


def test_one_node_runs_on_own_secrets_and_a_changed_key_is_rotated(cluster):
    names = f"*.{cluster.name}-nodes.{cluster.namespace}.svc.{DOMAIN},{cluster.host},localhost"
    certs = cluster.folder / "certs"
    run(cluster.kubelet.image.root / "lockstead", "cert", "new", certs, "--node", names)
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

    assert f"{cluster.name}-keys" in cluster.refusal("upgrade", "keys.jobs.allow={admin:*}")
    assert "can't be changed" in "".join(log.read_text() for log in cluster.kubelet.folder.glob("*-keys-*.log"))


def test_a_cluster_without_tls_scales_down(cluster):
    cluster.scheme = "http"
    cluster.install("tls.source=none,replicas=5")
    cluster.settled(5)
    with lockstead.Client(f"http://{cluster.host}:7401").lock("jobs/plain", ttl=TTL_S):
        cluster.helm("upgrade", "replicas=3")
        cluster.settled(3)


def test_a_lock_outlasts_scaling_to_zero_also_with_an_upgrade_meanwhile(cluster):
    cluster.install(KEY)
    founders = cluster.settled(3)
    token = cluster.client().acquire("jobs/kept", ttl=600)
    cluster.scale(0)
    cluster.scale(3)
    assert cluster.settled(3) == founders
    cluster.scale(0)
    cluster.helm("upgrade", "extraArgs={--log-format=json}")
    assert cluster.settled(3) == founders
    cluster.client().renew("jobs/kept", token)


def test_a_removed_member_joins_again_on_an_empty_volume(cluster):
    cluster.install()
    founders = cluster.settled(3)
    cluster.helm("upgrade")
    cluster.admin("member", "remove", founders[1])
    cluster.lose_volume(1)
    assert cluster.settled(3)[1] != founders[1]
    cluster.admin("status", "--wait", "2m")


def test_the_preferred_pod_leads_and_a_public_certificate_is_served(cluster):
    def leader():
        done = cluster.admin("status", "--json", check=False)
        return done.returncode == 0 and json.loads(done.stdout)["leader"]

    name = "locks.example.com"
    # Not by `lockstead cert new`, which adds localhost. The administrator calls that name, and trusts another CA.
    request = f"req -x509 -newkey rsa:2048 -noenc -keyout - -subj /CN={name} -addext subjectAltName=DNS:{name}"
    public = run("openssl", *request.split(), "-addext", "basicConstraints=CA:FALSE").stdout.encode()
    cluster.api.put_secret(cluster.namespace, "public", {"tls-combined.pem": public})
    cluster.install("tls.publicSecret=public", "leaderPriorities={0,0}")
    voters = cluster.settled(3)
    wait_for("the third pod to lead", lambda: leader() == voters[2])
    context = ssl.create_default_context(cafile=cluster.file("public.pem", public))
    context.wrap_socket(socket.create_connection((cluster.host, 7401), 10), server_hostname=name).close()

    cluster.helm("upgrade", "leaderPriorities={2}")
    cluster.settled(3)
    wait_for("the first pod to lead", lambda: leader() == voters[0])
