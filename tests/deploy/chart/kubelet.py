"""A stand-in for the scheduler, the kubelet, the container engine and the cluster's DNS.

It runs the pods that the API server has, and knows nothing of the chart. Each pod gets a network namespace with an
address that no pod had before. Each container is process 1 in a read-only copy of the image, with the pod's arguments,
variables, user and volumes. It has no seccomp profile and no resource limits. There is no kube-proxy: the name of a
Service resolves to its ready pods.
"""

import base64
import http.client
import itertools
import os
import re
import shutil
import signal
import ssl
import threading
import time
import traceback
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.deploy.chart.control_plane import daemon, run, wait_for
from tests.support.packaging import Image

HOST = "test-host"
GATEWAY = "10.77.0.1"
# The OCI runtime specification gives these to every container.
DEVICES = ["/dev/null", "/dev/zero", "/dev/random", "/dev/urandom"]
POLL_S = 0.3
RESTART_DELAY_S = 2
UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname, UNVERIFIED.verify_mode = False, ssl.CERT_NONE


class MissingSource(Exception):
    """A container's variables come from a ConfigMap or a Secret that does not exist."""


class Busybox:
    """A stand-in for the image of that name, from the host's static program. It runs as any user."""

    def __init__(self, root):
        (root / "bin").mkdir(parents=True)
        run(shutil.copy(shutil.which("busybox"), root / "bin"), "--install", root / "bin")
        self.name, self.root, self.config = "busybox:1.37", root, {"Env": ["PATH=/bin"], "Entrypoint": []}


class Probe:
    def __init__(self, spec, ports):
        self._spec, self._get = spec, spec["httpGet"]
        self._port = ports.get(self._get["port"], self._get["port"])
        self._due = self._failures = 0
        self.passing = False

    @property
    def failed(self):
        return self._failures >= self._spec["failureThreshold"]

    def poll(self, address):
        if time.monotonic() < self._due:
            return
        self._due = time.monotonic() + self._spec["periodSeconds"]
        timeout = self._spec["timeoutSeconds"]
        if self._get["scheme"] == "HTTPS":
            connection = http.client.HTTPSConnection(address, self._port, timeout=timeout, context=UNVERIFIED)
        else:
            connection = http.client.HTTPConnection(address, self._port, timeout=timeout)
        passed = False
        with suppress(OSError, http.client.HTTPException):
            connection.request("GET", self._get["path"], headers={"user-agent": "kube-probe/1", "accept": "*/*"})
            passed = connection.getresponse().status < 400
        connection.close()
        self._failures = 0 if passed else self._failures + 1
        self.passing = passed or (self.passing and not self.failed)


class Container:
    def __init__(self, pod, spec):
        self._pod, self._spec, self._image = pod, {"volumeMounts": []} | spec, pod.kubelet.images[spec["image"]]
        self._root = pod.folder / f"root-{spec['name']}"
        self._process, self._probes, self._restart_at = None, {}, 0
        self.starts, self.exit_code = 0, None
        self._mount()

    def _mount(self):
        run("cp", "--archive", "--link", self._image.root, self._root)
        mounts = [
            (self._pod.volumes[it["name"]], it["mountPath"], it.get("readOnly")) for it in self._spec["volumeMounts"]
        ]
        mounts += [(self._pod.folder / "resolv.conf", "/etc/resolv.conf", True)]
        mounts += [(Path(device), device, False) for device in DEVICES]
        for source, path, _ in [*mounts, (Path("/proc"), "/proc", True)]:
            target = self._root / path[1:]
            (target if source.is_dir() else target.parent).mkdir(parents=True, exist_ok=True)
            if not source.is_dir():
                target.touch()
        for source, path, read_only in [
            (self._root, "/", self._spec["securityContext"]["readOnlyRootFilesystem"]),
            *mounts,
        ]:
            run("mount", "--bind", "-o", "ro" if read_only else "rw", source, self._root / path[1:])

    def _variables(self):
        variables = {}
        for source in self._spec.get("envFrom", []):
            variables |= entries_of(source, self._pod.api, self._pod.namespace)
        for variable in self._spec.get("env", []):
            match variable:
                case {"value": value}:
                    value = expand(value, variables)
                case {"valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}:
                    value = self._pod.name
                case {"valueFrom": {"configMapKeyRef": {"name": name, "key": key}}}:
                    value = entries_of({"configMapRef": {"name": name}}, self._pod.api, self._pod.namespace)[key]
                case _:
                    raise NotImplementedError(variable)
            variables[variable["name"]] = value
        return variables

    def _start(self):
        variables, config, user = self._variables(), self._image.config, self._pod.spec["securityContext"]
        ids = f"{user['runAsUser']}:{user['runAsGroup']}"
        assert ids == config.get("User", ids), f"the image is made for the user {config['User']}"
        words = [
            expand(word, variables) for word in self._spec.get("command", config["Entrypoint"]) + self._spec["args"]
        ]
        command = [shutil.which("nsenter"), f"--net=/run/netns/{self._pod.network}"]
        command += [shutil.which("unshare"), "--pid", "--kill-child", f"--mount-proc={self._root}/proc"]
        command += [shutil.which("setpriv"), "--no-new-privs"]
        command += [shutil.which("chroot"), f"--userspec={ids}", f"--groups={user['fsGroup']}", self._root, *words]
        environment = dict(line.split("=", 1) for line in config.get("Env", [])) | variables
        with self._pod.log.open("a") as log:
            print("starting", *words, file=log, flush=True)
            self._process = self._pod.kubelet.sandbox.start(*command, env=environment, stdout=log, stderr=log)
        ports = {port["name"]: port["containerPort"] for port in self._spec.get("ports", [])}
        self._probes = {kind: Probe(spec, ports) for kind, spec in self._spec.items() if kind.endswith("Probe")}
        self.starts, self.exit_code = self.starts + 1, None

    def signal(self, number):
        """Signals process 1 of the container."""
        if self._process and self._process.poll() is None:
            with suppress(FileNotFoundError, ProcessLookupError):
                for child in Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children").read_text().split():
                    os.kill(int(child), number)

    def step(self, may_start):
        if self._process and self._process.poll() is not None:
            self.exit_code, self._process = self._process.returncode, None
            self._restart_at = time.monotonic() + RESTART_DELAY_S
            self._pod.kubelet.exits.append((self._pod.name, self.exit_code))
        if self._process is None:
            is_due = self._pod.spec["restartPolicy"] == "Always" and time.monotonic() >= self._restart_at
            if may_start and (not self.starts or is_due):
                try:
                    self._start()
                except MissingSource as source:
                    # A kubelet tries again. `helm uninstall` can delete the source before the pod.
                    with self._pod.log.open("a") as log:
                        print("waiting for", source, file=log)
            return
        startup = self._probes.get("startupProbe")
        if startup and startup.passing:
            del self._probes["startupProbe"]
        for kind, probe in self._probes.items():
            if "startupProbe" in self._probes and probe is not startup:
                continue
            probe.poll(self._pod.address)
            if probe.failed and kind != "readinessProbe":
                self.signal(signal.SIGKILL)

    @property
    def is_running(self):
        return self._process is not None

    def status(self):
        ready = self.is_running and ("readinessProbe" not in self._probes or self._probes["readinessProbe"].passing)
        state = {"running": {}} if self.is_running else {"terminated": {"exitCode": self.exit_code or 0}}
        state = state if self.starts else {"waiting": {}}
        names = {"name": self._spec["name"], "image": self._spec["image"], "imageID": ""}
        return names | {"ready": ready, "restartCount": max(self.starts - 1, 0), "state": state}

    def unmount(self):
        run("umount", "--recursive", "--lazy", self._root)


class Pod:
    """One pod from its binding to its deletion. The kubelet's thread sets `deleted`."""

    def __init__(self, kubelet, pod, number):
        self.kubelet, self.api, self.spec = kubelet, kubelet.api, pod["spec"]
        self.name, self.namespace, self._uid = (pod["metadata"][key] for key in ("name", "namespace", "uid"))
        self.address, self.network = f"10.77.{1 + number // 250}.{1 + number % 250}", f"pod{number}"
        self.folder, self.log = kubelet.folder / self.network, kubelet.folder / f"{self.namespace}.{self.name}.log"
        self.volumes, self.deleted = {}, False
        self._contents, self._status = {}, None

    def live(self):
        self.folder.mkdir()
        self._connect()
        while not self.deleted and not self._fill_volumes():
            time.sleep(POLL_S)
        # Not earlier: a pod that is bound keeps its old claim from being deleted.
        self.api.call("POST", "pods", self.namespace, f"{self.name}/binding", self._named({"target": {"name": HOST}}))
        inits, containers = (
            [Container(self, spec) for spec in self.spec.get(kind, []) if not self.deleted]
            for kind in ("initContainers", "containers")
        )
        while not self.deleted:
            self._fill_volumes()
            for container in self._current(inits, containers):
                container.step(may_start=True)
            self._report(inits, containers, ends=self.spec["restartPolicy"] == "Never")
            time.sleep(POLL_S)
        self._stop(inits + containers)
        run("ip", "link", "delete", self.network)
        run("ip", "netns", "delete", self.network)
        self._report(inits, containers, ends=True)
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self._uid}}
        self.api.call("DELETE", "pods", self.namespace, self.name, options)

    @staticmethod
    def _current(inits, containers):
        """The first init container that has not succeeded, or else the others."""
        return [container for container in inits if container.exit_code != 0][:1] or containers

    def _named(self, body):
        return {"metadata": {"name": self.name, "uid": self._uid}} | body

    def _connect(self):
        name, domain = self.network, self.kubelet.domain
        outside = f"netns add {name}\nlink add {name} master pods up type veth peer name eth0 netns {name}\n"
        inside = f"link set lo up\naddress add {self.address}/16 dev eth0\nlink set eth0 up\n"
        run("ip", "-batch", "-", input=outside)
        run("ip", "-netns", name, "-batch", "-", input=inside)
        search = f"{self.namespace}.svc.{domain} svc.{domain} {domain}"
        (self.folder / "resolv.conf").write_text(f"nameserver {GATEWAY}\nsearch {search}\noptions ndots:5\n")

    def _fill_volumes(self):
        """Says whether all volumes are there."""
        for volume in self.spec.get("volumes", []):
            name = volume["name"]
            if "secret" in volume:
                source = volume["secret"]
                self._fill_secrets(name, [source | {"name": source["secretName"]}], source["defaultMode"])
            elif "projected" in volume:
                sources = [source["secret"] for source in volume["projected"]["sources"]]
                self._fill_secrets(name, sources, volume["projected"]["defaultMode"])
            elif "configMap" in volume:
                self._fill_config_map(name, volume["configMap"])
            elif "persistentVolumeClaim" in volume:
                if name not in self.volumes:
                    self._attach(name, volume["persistentVolumeClaim"]["claimName"])
            else:
                raise NotImplementedError(volume)
        return len(self.volumes) == len(self.spec.get("volumes", []))

    def _attach(self, name, claim_name):
        claim = self.api.get("persistentvolumeclaims", self.namespace, claim_name)
        if not claim or "deletionTimestamp" in claim["metadata"]:
            return
        folder = self.kubelet.folder / f"volume-{claim['metadata']['uid']}"
        (folder / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
        os.chown(folder, 0, self.spec["securityContext"]["fsGroup"])
        folder.chmod(0o2775)
        self.volumes[name] = folder

    def _fill_secrets(self, name, sources, mode):
        contents = {}
        for source in sources:
            data = self.kubelet.secrets.get((self.namespace, source["name"]))
            if not data:
                return
            contents |= {item["path"]: base64.b64decode(data[item["key"]]) for item in source["items"]}
        self._write(name, contents, mode)

    def _fill_config_map(self, name, source):
        if found := self.api.get("configmaps", self.namespace, source["name"]):
            self._write(name, {path: text.encode() for path, text in found["data"].items()}, source["defaultMode"])

    def _write(self, name, contents, mode):
        """Changes all files of a volume at once by a symbolic link, as a kubelet does."""
        if contents == self._contents.get(name):
            return
        folder = self.folder / f"volume-{name}"
        files = folder / f"..{time.time_ns()}"
        files.mkdir(parents=True)
        for path, content in contents.items():
            file = files / path
            file.write_bytes(content)
            os.chown(file, 0, self.spec["securityContext"]["fsGroup"])
            file.chmod(mode)
            with suppress(FileExistsError):
                (folder / path).symlink_to(f"..data/{path}")
        (folder / "..next").symlink_to(files.name)
        (folder / "..next").rename(folder / "..data")
        self.volumes[name], self._contents[name] = folder, contents

    def _report(self, inits, containers, ends):
        states = [container.status() for container in containers]
        phase, containers = "Running", self._current(inits, containers)
        if ends and all(not it.is_running and (it.starts or self.deleted) for it in containers):
            phase = "Failed" if any(container.exit_code != 0 for container in containers) else "Succeeded"
        if phase == "Succeeded" and self.kubelet.hides_successes:
            return
        ready = {"type": "Ready", "status": str(phase == "Running" and all(state["ready"] for state in states))}
        for state in states:
            state["state"] = {"waiting": None, "running": None, "terminated": None} | state["state"]
        status = {"phase": phase, "podIP": self.address, "conditions": [ready], "containerStatuses": states}
        if status != self._status:
            self.api.call("PATCH", "pods", self.namespace, f"{self.name}/status", self._named({"status": status}))
            self._status = status

    def _stop(self, containers):
        deadline = time.monotonic() + self.spec["terminationGracePeriodSeconds"]
        for container in containers:
            container.signal(signal.SIGTERM)
        for container in containers:
            while container.is_running:
                if time.monotonic() > deadline:
                    container.signal(signal.SIGKILL)
                time.sleep(POLL_S)
                container.step(may_start=False)
            container.unmount()


class Kubelet:
    def __init__(self, sandbox, api, image, folder, domain):
        self.sandbox = sandbox
        self.api, self.image, self.folder, self.domain = api, image, folder, domain
        self.images = {it.name: it for it in (image, Busybox(folder / "busybox"))}
        self.pods, self.secrets = {}, {}
        # The name of the pod and the exit code, for each container that has ended.
        self.exits = []
        # The names of pods that are left pending.
        self.unschedulable = set()
        # While this is set, Helm waits for its hook.
        self.hides_successes = False
        self.errors = []
        self._threads = []
        self._numbers, self._hosts = itertools.count(), None

    def spawn(self, work):
        def guarded():
            try:
                work()
            except Exception:
                self.errors.append(traceback.format_exc())
                raise

        thread = threading.Thread(target=guarded, daemon=True)
        thread.start()
        self._threads.append(thread)
        return thread

    def stop_pods(self):
        """Their threads would outlive the API server, and fail during the tests that follow."""
        for pod in self.pods.values():
            pod.deleted = True
        for thread in self._threads:
            thread.join(120)

    def sync_pods(self):
        listed = {pod["metadata"]["uid"]: pod for pod in self.api.list("pods")}
        secrets = self.api.call("GET", "secrets", name="?fieldSelector=type!%3Dhelm.sh/release.v1")["items"]
        self.secrets = {(it["metadata"]["namespace"], it["metadata"]["name"]): it.get("data") for it in secrets}
        for uid, pod in listed.items():
            if uid not in self.pods and pod["metadata"]["name"] not in self.unschedulable:
                self.pods[uid] = Pod(self, pod, next(self._numbers))
                self.spawn(self.pods[uid].live)
        for uid, pod in self.pods.items():
            pod.deleted = uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]

    def sync_names(self, dnsmasq):
        lines = []
        for found in self.api.list("endpointslices"):
            metadata = found["metadata"]
            service = f"{metadata['labels']['kubernetes.io/service-name']}.{metadata['namespace']}.svc.{self.domain}"
            for endpoint in found["endpoints"] or []:
                if endpoint["conditions"]["ready"]:
                    names = [service] + ([f"{endpoint['hostname']}.{service}"] if "hostname" in endpoint else [])
                    lines += [f"{endpoint['addresses'][0]} {name}\n" for name in names]
        if lines != self._hosts:
            self._hosts = lines
            (self.folder / "hosts").write_text("".join(lines))
            dnsmasq.send_signal(signal.SIGHUP)


def entries_of(source, api, namespace):
    """The variables that an item of `envFrom` stands for."""
    [(kind, reference)] = source.items()
    found = api.get({"configMapRef": "configmaps", "secretRef": "secrets"}[kind], namespace, reference["name"])
    if not found and not reference.get("optional"):
        raise MissingSource(source)
    entries = (found or {}).get("data", {})
    return {key: base64.b64decode(value).decode() if kind == "secretRef" else value for key, value in entries.items()}


def expand(text, variables):
    """Replaces $(NAME) and $$, as Kubernetes does."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)


@contextmanager
def kubelet(sandbox, api, archive, folder, domain):
    """Runs pods, and lets this process resolve their names. Mounts and processes end with the sandbox."""
    Path("/run/netns").mkdir(exist_ok=True)
    run("mount", "-t", "tmpfs", "tmpfs", "/run/netns")
    run(
        "ip",
        "-batch",
        "-",
        input=f"link add pods address 02:00:00:00:00:01 up type bridge\naddress add {GATEWAY}/16 dev pods\n",
    )
    (folder / "resolv.conf").write_text(f"nameserver {GATEWAY}\n")
    run("mount", "--bind", folder / "resolv.conf", "/etc/resolv.conf")
    api.call("POST", "nodes", body={"metadata": {"name": HOST}})
    running, stop = Kubelet(sandbox, api, Image(archive, folder / "image"), folder, domain), threading.Event()
    dns = f"""dnsmasq --keep-in-foreground --conf-file=/dev/null --pid-file= --user=root --log-facility=- --no-resolv
        --no-hosts --local=/#/ --addn-hosts={folder}/hosts --bind-interfaces --listen-address={GATEWAY}"""
    with daemon(sandbox, folder, *dns.split()) as dnsmasq:

        def sync():
            while not stop.wait(POLL_S):
                running.sync_pods()
                running.sync_names(dnsmasq)

        wait_for("the DNS server", lambda: "started" in (folder / "dnsmasq.log").read_text())
        thread = running.spawn(sync)
        try:
            yield running
        finally:
            stop.set()
            thread.join()
            running.stop_pods()
