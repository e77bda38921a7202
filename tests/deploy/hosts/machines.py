"""Hosts with a real systemd, on a network with a name server of its own. All of it lives in namespaces.

A host sees this machine's /usr, read-only, and nothing else of it. Its systemd knows only the units that are written
here, so it starts none of the machine's services.
"""

import os
import socket
import subprocess
import threading
from pathlib import Path

from tests.support.expect import eventually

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


class NameServer:
    """It answers questions for IPv4 addresses, or drops all questions while it `is_down`."""

    def __init__(self) -> None:
        self.addresses: dict[str, str] = {}
        self.is_down = False
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind((NAME_SERVER, 53))
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        while True:
            query, asker = self.socket.recvfrom(512)
            if not self.is_down:
                self.socket.sendto(self.answer(query), asker)

    def answer(self, query: bytes) -> bytes:
        labels, at = [], 12
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode())
            at += 1 + length
        address, wants_ipv4 = self.addresses.get(".".join(labels)), query[at + 1 : at + 3] == b"\0\1"
        record = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(address) if address and wants_ipv4 else b""
        header = query[:2] + bytes([0x81, 0x80 if address else 0x83, 0, 1, 0, bool(record), 0, 0, 0, 0])
        return header + query[12 : at + 5] + record


class Network:
    """This process is the administrator's machine. It must have network, mount and PID namespaces of its own."""

    def __init__(self, folder: Path, cgroup: Path) -> None:
        self.folder, self.cgroup, self.programs = folder, cgroup, folder / "bin"
        self.programs.mkdir()
        for name, script in ("ssh", SSH), ("scp", SCP):
            (self.programs / name).write_text(script)
            (self.programs / name).chmod(0o755)
        (folder / "resolv.conf").write_text(f"nameserver {NAME_SERVER}\n")
        subprocess.run(["mount", "--bind", folder / "resolv.conf", "/etc/resolv.conf"], check=True)
        shell(f"ip link set lo up; ip link add lan up type bridge; ip addr add {NAME_SERVER}/24 dev lan")
        self.dns = NameServer()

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
        parent = subprocess.Popen(["sh", "-ec", enter, cgroup, BOOT], env=os.environ | {"ROOT": str(root)}).pid
        pid = eventually("a host", lambda: subprocess.getoutput(f"pgrep --parent {parent}"))
        (self.programs / f"{name}.pid").write_text(pid)
        address = self.dns.addresses[name] = f"192.0.2.{number}"
        shell(f"ip link add h{number} type veth peer name eth0 netns {int(pid)}; ip link set h{number} master lan up")
        shell(f"nsenter --net --target {int(pid)} sh -ec 'ip addr add {address}/24 dev eth0; ip link set eth0 up'")
        eventually("systemd runs", Path(f"/proc/{int(pid)}/root/run/systemd/private").exists)
        return root
