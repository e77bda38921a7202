"""Hosts with a real systemd, sshd and dpkg, on a network with a name server of its own. All of it lives in namespaces.

A host sees this machine's /usr through an overlay that takes its writes, and nothing else of it. Its systemd knows only
the units that are written here or installed later, so it starts none of the machine's services.
"""

import os
import re
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from tests.support.expect import PATIENCE, eventually
from tests.support.name_server import NameServer
from tests.support.sandbox import SANDBOX_TOOLS, Sandbox, sandboxed
from tests.support.tools import SSHD, Debian

HOST_TOOLS = *SANDBOX_TOOLS, SSHD, Debian("pgrep=procps", "scp=openssh-client", "strip=binutils", "systemctl=systemd")

NAME_SERVER = "192.0.2.254"
TARGETS = ["sysinit", "basic", "multi-user", "network-online"]

BOOT = """
mount --bind "$ROOT" "$ROOT"; cd "$ROOT"
mkdir -p usr proc sys dev run tmp var/tmp old layers/upper layers/work layers/local/bin layers/units
for link in bin sbin lib lib64; do ln -sfn usr/$link $link; done
mount -t overlay -o "lowerdir=$SSHD/usr:/usr,upperdir=layers/upper,workdir=layers/work" overlay usr
mount --bind layers/local usr/local
mount --bind layers/units usr/lib/systemd/system
mount -t proc proc proc; mount --bind -o ro proc/sys proc/sys
mount -t tmpfs -o mode=755 tmpfs sys; mkdir -p sys/fs/cgroup; mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do cp -a /dev/$device dev; done
mknod -m 666 dev/ptmx c 5 2
pivot_root . old; umount --lazy old
read network_is_up
exec env -i container=test SYSTEMD_UNIT_PATH=/etc/systemd/system:/usr/lib/systemd/system SYSTEMD_GENERATOR_PATH=/none \
    SYSTEMD_ENVIRONMENT_GENERATOR_PATH=/none /usr/lib/systemd/systemd --unit multi-user.target
"""
SSHD_CONFIG = """HostKey /etc/ssh/host_key
AuthenticationMethods publickey
UsePAM yes
Subsystem sftp /usr/lib/openssh/sftp-server
"""
# With a file of their own, ssh and scp read none of the user's settings. The default key exchange takes much more CPU.
SSH_CONFIG = """IdentityFile {folder}/admin_key
IdentityAgent none
UserKnownHostsFile {folder}/known_hosts
BatchMode yes
KexAlgorithms curve25519-sha256
"""
FILES = {f"etc/systemd/system/{target}.target": "[Unit]\n" for target in TARGETS} | {
    "etc/systemd/system/shutdown.target": "[Unit]\nDefaultDependencies=no\n",
    "etc/systemd/system/multi-user.target.d/sshd.conf": "[Unit]\nWants=sshd.service\n",
    "etc/systemd/system/sshd.service": "[Service]\nRuntimeDirectory=sshd\nExecStart=/usr/sbin/sshd -D -E /sshd.log\n",
    "etc/systemd/system/lockstead.service.d/log.conf": "[Service]\nStandardOutput=append:/node.log\n",
    "etc/ssh/sshd_config": SSHD_CONFIG,
    "etc/pam.d/other": "auth required pam_rootok.so\naccount required pam_permit.so\nsession required pam_umask.so\n",
    "etc/resolv.conf": f"nameserver {NAME_SERVER}\n",
    "etc/passwd": "root:x:0:0::/root:/bin/sh\nsshd:x:100:65534::/run/sshd:/usr/sbin/nologin\n",
    "etc/group": "root:x:0:\n",
    "etc/os-release": "ID=test\n",
    # Our package depends on this one, whose programs are in /usr.
    "var/lib/dpkg/status": "Package: passwd\nStatus: install ok installed\nVersion: 1\nArchitecture: all\n"
    "Maintainer: none\nDescription: none\n",
    "var/lib/dpkg/info/passwd.list": "",
}


def shell(commands: str) -> None:
    subprocess.run(["sh", "-ec", commands], check=True)


@dataclass
class RunningHost:
    unshare: subprocess.Popen
    systemd_pid: int
    link: str


class Network:
    """This process is the administrator's machine. `programs` belongs on its PATH."""

    def __init__(self, sandbox: Sandbox, dns: NameServer, folder: Path, cgroup: Path) -> None:
        self.sandbox = sandbox
        self.dns = dns
        self.folder = folder
        self.cgroup = cgroup
        self.boots = count(1)
        self.running: dict[str, RunningHost] = {}
        self.programs = folder / "bin"
        self.programs.mkdir()
        for name in "ssh", "scp":
            (self.programs / name).write_text(f'#!/bin/sh\nexec /usr/bin/{name} -F "{folder}/ssh_config" "$@"\n')
            (self.programs / name).chmod(0o755)
        for key in "admin_key", "host_key":
            subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / key], check=True)
        (folder / "known_hosts").write_text("* " + (folder / "host_key.pub").read_text())
        (folder / "ssh_config").write_text(SSH_CONFIG.format(folder=folder))
        (folder / "resolv.conf").write_text(f"nameserver {NAME_SERVER}\n")
        subprocess.run(["mount", "--bind", folder / "resolv.conf", "/etc/resolv.conf"], check=True)

    def use(self, program: Path) -> None:
        """Makes this the administrator's `lockstead`."""
        (self.programs / "lockstead").unlink(missing_ok=True)
        (self.programs / "lockstead").symlink_to(program)

    def add(self, name: str, umask: str = "022") -> Path:
        """Starts a new host, and returns its root directory. The node's output goes to /node.log there."""
        number = len(self.dns.addresses) + 1
        self.dns.addresses[name] = f"192.0.2.{number}"
        root = self.folder / name
        files = FILES | {
            "etc/login.defs": f"USERGROUPS_ENAB yes\nUMASK {umask}\n",
            "etc/machine-id": f"{number:032x}\n",
            "etc/ssh/host_key": (self.folder / "host_key").read_text(),
            "root/.ssh/authorized_keys": (self.folder / "admin_key.pub").read_text(),
        }
        for path, text in files.items():
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            (root / path).write_text(text)
        (root / "etc/ssh/host_key").chmod(0o600)
        self.boot(name)
        return root

    def boot(self, name: str) -> None:
        """Returns when the host's sshd listens."""
        link = f"boot{next(self.boots)}"
        cgroup = self.cgroup / link
        cgroup.mkdir()
        enter = 'echo $$ >"$0/cgroup.procs"; exec unshare --mount --net --pid --cgroup --uts --ipc --fork sh -ec "$1"'
        variables = os.environ | {"ROOT": str(self.folder / name), "SSHD": str(SSHD.folder)}
        unshare = self.sandbox.start("sh", "-ec", enter, cgroup, BOOT, env=variables, stdin=subprocess.PIPE)
        pid = int(eventually("a host", lambda: subprocess.getoutput(f"pgrep --parent {unshare.pid}")))
        self.running[name] = RunningHost(unshare, pid, link)

        address = self.dns.addresses[name]
        # It is the same after a reboot, so the other hosts' ARP caches stay right.
        mac = "02:00:" + socket.inet_aton(address).hex(":")
        shell(f"ip link add {link} up master lan type veth peer name eth0 address {mac} netns {pid}")
        shell(f"nsenter --net --target {pid} sh -ec 'ip addr add {address}/24 dev eth0; ip link set eth0 up'")
        with unshare.stdin as network_is_up:
            network_is_up.write(b"\n")
        eventually(f"sshd listens on {name}", lambda: has_sshd(address), within=PATIENCE)

    def power_off(self, name: str) -> None:
        """Cuts the host's link and kills its processes. Its disk and its name stay."""
        host = self.running.pop(name)
        shell(f"ip link delete {host.link}")
        os.kill(host.systemd_pid, signal.SIGKILL)
        host.unshare.wait(PATIENCE)


def has_sshd(address: str) -> bool:
    with socket.socket() as probe:
        probe.settimeout(1)
        return probe.connect_ex((address, 22)) == 0


@contextmanager
def new_network(folder: Path) -> Iterator[Network]:
    with new_cgroup() as cgroup, sandboxed() as sandbox:
        # Without a MAC address of its own, a bridge changes it when hosts come and go.
        shell(f"ip link add lan up address 02:00:00:00:00:01 type bridge; ip addr add {NAME_SERVER}/24 dev lan")
        with NameServer(NAME_SERVER) as dns:
            yield Network(sandbox, dns, folder, cgroup)


@contextmanager
def new_cgroup() -> Iterator[Path]:
    """The hosts' cgroups lie below this process's own."""
    search = "findmnt", "--noheadings", "--first-only", "--types=cgroup2", "--output=TARGET"
    mounted = subprocess.check_output(search, text=True).strip()
    own = re.search(r"(?m)^0::/(.*)", Path("/proc/self/cgroup").read_text())[1]
    cgroup = Path(tempfile.mkdtemp(prefix="lockstead-hosts-", dir=Path(mounted, own)))
    try:
        yield cgroup
    finally:
        for group, _, _ in os.walk(cgroup, topdown=False):
            os.rmdir(group)
