"""Three hosts with containerd, a kubelet and kube-proxy, and the scheduler and CoreDNS that serve them.

Each host has namespaces and a cgroup of its own. A bridge joins them to the control plane and the tests, and nothing
leads out of that network. The hosts get their images from files.
"""

import json
import os
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.deploy.chart.control_plane import CONTROL_PLANE_TOOLS, SERVICES, control_plane, daemon, run, wait_for
from tests.deploy.chart.pods.images import BUSYBOX
from tests.support.cgroups import cgroup_subtree
from tests.support.sandbox import sandboxed
from tests.support.tools import Conda, Debian, Unpacked

HOST_TOOLS = (
    *CONTROL_PLANE_TOOLS,
    Debian("runc", "nft=nftables", "/usr/lib/cni/ptp=containernetworking-plugins"),
    Unpacked("containerd"),
    Conda("kubernetes-node=1.34.3", "coredns=1.8.4"),
)
# Not the default, so that a name which ignores the value `clusterDomain` doesn't resolve.
DOMAIN = "k8s.example"
GATEWAY = "10.10.0.1"
PODS = "10.244.0.0/16"
NUMBERS = 1, 2, 3
# That of a cluster made by kubeadm.
DNS_CACHE_S = 30
# A silent host counts as unreachable after 20 s instead of 50.
CONTROLLER_OPTIONS = """--controllers=cronjob,nodelifecycle,podgc,persistentvolume-binder
    --controllers=pv-protection --node-monitor-grace-period=20s --node-monitor-period=2s"""
# It has no provisioner, so each test brings its volumes.
STORAGE_CLASS = {
    "metadata": {"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": "kubernetes.io/no-provisioner",
    "volumeBindingMode": "WaitForFirstConsumer",
}

CONTAINERD = """
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.tracing.processor.v1.otlp"]

[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{sandbox_image}"
# To lower an OOM score needs a capability that the tests may lack. AppArmor's profiles belong to the whole machine.
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "{folder}/cni"}}
"""
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
    "clusterDomain": DOMAIN,
    "resolvConf": "",
    # Only the sandbox can reach it.
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    # It leaves the machine alone, and minds neither its swap nor how full its disk is.
    "protectKernelDefaults": True,
    "oomScoreAdj": 0,
    "makeIPTablesUtilChains": False,
    "volumePluginDir": "/run/volume-plugins",
    "failSwapOn": False,
    "evictionHard": {"memory.available": "10Mi"},
    "imageGCHighThresholdPercent": 100,
    "localStorageCapacityIsolation": False,
    # These only shorten waits: for a changed Secret, for the restart of a container, and for a silent host.
    "syncFrequency": "10s",
    "featureGates": {"KubeletCrashLoopBackOffMax": True},
    "crashLoopBackOff": {"maxContainerRestartPeriod": "5s"},
    "nodeLeaseDurationSeconds": 16,
}
KUBE_PROXY = {
    "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
    "kind": "KubeProxyConfiguration",
    "mode": "nftables",
    "clusterCIDR": PODS,
    # Zero leaves each of these settings as it is.
    "oomScoreAdj": 0,
    "conntrack": {"maxPerCore": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
}


def ip(*commands, network=None):
    inside = ["nsenter", f"--net={network}"] if network else []
    run(*inside, "ip", "-batch", "-", input="\n".join(commands) + "\n")


def is_ready(found):
    """Whether a pod or a Node is ready."""
    return any(it["type"] == "Ready" and it["status"] == "True" for it in found["status"].get("conditions", []))


class Host:
    def __init__(self, number, sandbox, cgroup, folder, images):
        self.name = f"host{number}"
        self.address = f"10.10.0.1{number}"
        self.name_server = f"10.10.0.5{number}"
        self.pod_addresses = f"10.244.{number}.0/24"
        self.folder = folder / self.name
        self._number, self._sandbox, self._images = number, sandbox, images
        self._cgroup = cgroup.child(self.name)
        self._network = self.folder / "network"
        self._process = None
        self._write_settings()

    def _write_settings(self):
        for name in "lib", "log", "cni":
            (self.folder / name).mkdir(parents=True)
        addresses = {"type": "host-local", "subnet": self.pod_addresses, "routes": [{"dst": "0.0.0.0/0"}]}
        for name, settings in {
            "cni/pods.conflist": {
                "cniVersion": "0.4.0",
                "name": "pods",
                "plugins": [{"type": "ptp", "ipam": addresses}],
            },
            "kubelet.json": KUBELET | {"clusterDNS": [self.name_server]},
            "kube-proxy.json": KUBE_PROXY | {"clientConnection": {"kubeconfig": os.environ["KUBECONFIG"]}},
        }.items():
            (self.folder / name).write_text(json.dumps(settings))
        (self.folder / "containerd.toml").write_text(CONTAINERD.format(sandbox_image=BUSYBOX, folder=self.folder))
        self._network.touch()

    @property
    def is_on(self):
        return self._process is not None and self._process.poll() is None

    def boot(self, neighbours):
        run("unshare", f"--net={self._network}", "true")
        # The hardware address stays the same, because the others remember it from before a loss of power.
        card = f"eth0 address 02:00:00:00:00:1{self._number} netns {self._network}"
        ip(f"link add {self.name} master lan up type veth peer name {card}")
        ip(
            "link set lo up",
            "link set eth0 up",
            f"address add {self.address}/24 dev eth0",
            f"route add default via {GATEWAY}",
            *(f"route add {host.pod_addresses} via {host.address}" for host in neighbours if host is not self),
            network=self._network,
        )
        self._cgroup.create()
        boot = Path(__file__).with_name("boot.bash"), self.name, self.address, self.folder, *self._images
        command = "nsenter", f"--net={self._network}", "unshare", "--uts", "--ipc", *self._cgroup.confined(*boot)
        with (self.folder / "boot.log").open("a") as log:
            self._process = self._sandbox.start(*command, stdout=log, stderr=log)

    def power_off(self):
        """The cable goes first, so that no peer learns that its connections have ended."""
        ip(f"link delete {self.name}")
        self._process.kill()
        self._process.wait()
        self._process = None
        self._cgroup.remove()
        run("umount", self._network)


class NameServers:
    """CoreDNS, with an address for each host's pods and one for the tests. By default, none of them has a cache."""

    def __init__(self, sandbox, folder, hosts):
        self._sandbox, self._folder = sandbox, folder
        self._addresses = [GATEWAY, *(host.name_server for host in hosts)]
        self._running = ExitStack()

    def restart(self, cached_on=()):
        self.close()
        cached = {host.name_server for host in cached_on}
        servers = [self._server(address, DNS_CACHE_S if address in cached else 0) for address in self._addresses]
        (self._folder / "Corefile").write_text("".join(servers))
        self._running.enter_context(daemon(self._sandbox, self._folder, "coredns", "-conf", "Corefile"))
        # It prints its version when it has read the Services, and listens.
        wait_for("CoreDNS", lambda: "CoreDNS-" in (self._folder / "coredns.log").read_text())

    @staticmethod
    def _server(address, cache_s):
        records = f"kubernetes {DOMAIN} {{\nkubeconfig {os.environ['KUBECONFIG']} test\nttl {cache_s}\n}}"
        cache = f"cache {cache_s}" if cache_s else ""
        return f".:53 {{\nbind {address}\n{records}\n{cache}\n}}\n"

    def close(self):
        self._running.close()


class Kubernetes:
    def __init__(self, sandbox, api, hosts, names, volumes):
        self.sandbox, self.api, self.hosts, self.names = sandbox, api, hosts, names
        # Every host sees this folder, and the mounts that a test makes in it.
        self.volumes = volumes
        # The tests reach Services through this host's kube-proxy, so it must stay on.
        self.entrance = hosts[0]

    def is_ready(self, host):
        node = self.api.get("nodes", None, host.name)
        return bool(node) and is_ready(node) and not node["spec"].get("taints")

    def boot_all(self):
        """Afterwards, every host takes pods."""

        def are_ready():
            for host in self.hosts:
                assert host.is_on, f"{host.name} has ended: see the logs in {host.folder}"
            return all(map(self.is_ready, self.hosts))

        for host in self.hosts:
            if not host.is_on:
                host.boot(self.hosts)
            self.api.call("PATCH", "nodes", name=host.name, body={"spec": {"unschedulable": False}})
        wait_for("all hosts to be ready", are_ready)


@contextmanager
def kubernetes(folder, images):
    """Starts all of it in a sandbox. Until the end of the block, this thread is in the cluster's network."""
    with ExitStack() as stack:
        cgroup = stack.enter_context(cgroup_subtree())
        sandbox = stack.enter_context(sandboxed())
        ip("link add lan address 02:00:00:00:00:01 up type bridge", f"address add {GATEWAY}/24 dev lan")
        (folder / "resolv.conf").write_text(f"nameserver {GATEWAY}\n")
        run("mount", "--bind", folder / "resolv.conf", "/etc/resolv.conf")
        volumes = folder / "volumes"
        volumes.mkdir()
        run("mount", "--bind", "--make-shared", volumes, volumes)

        api = stack.enter_context(control_plane(sandbox, folder, GATEWAY, CONTROLLER_OPTIONS))
        api.call("POST", "storageclasses", body=STORAGE_CLASS)
        scheduler = "kube-scheduler", "--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"
        stack.enter_context(daemon(sandbox, folder, *scheduler))
        hosts = [Host(number, sandbox, cgroup, folder, images) for number in NUMBERS]
        cluster = Kubernetes(sandbox, api, hosts, NameServers(sandbox, folder, hosts), volumes)
        for host in hosts:
            ip(f"address add {host.name_server}/24 dev lan", f"route add {host.pod_addresses} via {host.address}")
        ip(f"route add {SERVICES} via {cluster.entrance.address}")
        stack.callback(cluster.names.close)
        cluster.names.restart()
        cluster.boot_all()
        yield cluster
