"""Hosts with a real systemd, on a network with a name server of its own. All of it lives in namespaces.

A host sees this machine's /usr, read-only, and nothing else of it. Its systemd knows only the units that are written
here, so it starts none of the machine's services.
"""

import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.expect import eventually
from tests.support.name_server import NameServer
from tests.support.sandbox import Sandbox, sandboxed

NAME_SERVER = "192.0.2.254"
TARGETS = ["sysinit", "basic", "multi-user", "network-online", "shutdown"]

BOOT = """
mount --bind "$ROOT" "$ROOT"; cd "$ROOT"
mkdir -p usr proc sys dev run tmp root var/lib var/tmp old
for link in bin sbin lib lib64; do ln -s usr/$link $link; done
mount --bind -o ro /usr usr
mount -t tmpfs -o mode=755 tmpfs usr/local; mkdir usr/local/bin
mount -t proc proc proc; mount --bind -o ro proc/sys proc/sys
mount -t tmpfs -o mode=755 tmpfs sys; mkdir -p sys/fs/cgroup; mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do cp -a /dev/$device dev; done
mknod -m 666 dev/ptmx c 5 2
pivot_root . old; umount --lazy old
exec env -i container=test SYSTEMD_UNIT_PATH=/etc/systemd/system SYSTEMD_GENERATOR_PATH=/none \
    SYSTEMD_ENVIRONMENT_GENERATOR_PATH=/none /usr/lib/systemd/systemd --unit multi-user.target
"""
# It takes the arguments of ssh, with the options that scp adds. The host's umask is the one in its /etc/umask.
SSH = """#!/bin/sh
while case $1 in -l) shift ;; -*) ;; *) false ;; esac do shift; done
host=${1#root@}; shift
[ "$*" != sftp ] || set -- /usr/lib/openssh/sftp-server
set -- 'umask $(cat /etc/umask);' "$@"
exec nsenter --all --target "$(cat "${0%/*}/$host.pid")" /usr/bin/env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin sh -c "$*"
"""
# This is OpenSSH's scp with its default protocol, SFTP. The older one (-O) treats the modes of folders differently.
SCP = '#!/bin/sh\nexec /usr/bin/scp -s -S "${0%/*}/ssh" "$@"\n'


def shell(commands: str) -> None:
    subprocess.run(["sh", "-ec", commands], check=True)


class Network:
    """This process is the administrator's machine."""

    def __init__(self, sandbox: Sandbox, dns: NameServer, folder: Path, cgroup: Path) -> None:
        self.sandbox = sandbox
        self.dns = dns
        self.folder, self.cgroup, self.programs = folder, cgroup, folder / "bin"
        self.programs.mkdir()
        for name, script in ("ssh", SSH), ("scp", SCP):
            (self.programs / name).write_text(script)
            (self.programs / name).chmod(0o755)
        (folder / "resolv.conf").write_text(f"nameserver {NAME_SERVER}\n")
        subprocess.run(["mount", "--bind", folder / "resolv.conf", "/etc/resolv.conf"], check=True)

    def boot(self, name: str) -> Path:
        """Starts a host, and returns its root directory. The node's output goes to /node.log there."""
        number, root, cgroup = len(self.dns.addresses) + 1, self.folder / name, self.cgroup / name
        files = {f"systemd/system/{target}.target": "[Unit]\nDefaultDependencies=no\n" for target in TARGETS} | {
            "systemd/system/lockstead.service.d/log.conf": "[Service]\nStandardOutput=append:/node.log\n",
            "resolv.conf": f"nameserver {NAME_SERVER}\n",
            "passwd": "root:x:0:0::/root:/bin/sh\n",
            "group": "root:x:0:\n",
            "login.defs": "USERGROUPS_ENAB yes\n",
            "umask": "022\n",
            "os-release": "ID=test\n",
            "machine-id": f"{number:032x}\n",
        }
        for path, text in files.items():
            (root / "etc" / path).parent.mkdir(parents=True, exist_ok=True)
            (root / "etc" / path).write_text(text)
        cgroup.mkdir()
        enter = 'echo $$ >"$0/cgroup.procs"; exec unshare --mount --net --pid --cgroup --uts --ipc --fork sh -ec "$1"'
        parent = self.sandbox.start("sh", "-ec", enter, cgroup, BOOT, env=os.environ | {"ROOT": str(root)}).pid
        pid = eventually("a host", lambda: subprocess.getoutput(f"pgrep --parent {parent}"))
        (self.programs / f"{name}.pid").write_text(pid)
        address = self.dns.addresses[name] = f"192.0.2.{number}"
        shell(f"ip link add h{number} type veth peer name eth0 netns {int(pid)}; ip link set h{number} master lan up")
        shell(f"nsenter --net --target {int(pid)} sh -ec 'ip addr add {address}/24 dev eth0; ip link set eth0 up'")
        eventually("systemd runs", Path(f"/proc/{int(pid)}/root/run/systemd/private").exists)
        return root


@contextmanager
def new_network(folder: Path) -> Iterator[Network]:
    with new_cgroup() as cgroup, sandboxed() as sandbox:
        shell(f"ip link add lan up type bridge; ip addr add {NAME_SERVER}/24 dev lan")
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
