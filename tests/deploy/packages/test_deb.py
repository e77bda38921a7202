"""The life of the Debian package, on a throw-away layer over this machine's files."""

import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy.packages.support import RELEASE_MARKS, Release, attempt, run
from tests.support.sandbox import SANDBOX_TOOLS, Sandbox, sandboxed
from tests.support.tools import Debian

SFTP_SERVER = "/usr/lib/openssh/sftp-server"
HOST_PROGRAMS = Debian(f"{SFTP_SERVER}=openssh-sftp-server", "scp=openssh-client", "systemd-analyze=systemd")
pytestmark = [pytest.mark.needs(*SANDBOX_TOOLS, HOST_PROGRAMS), *RELEASE_MARKS]

UNIT = "/usr/lib/systemd/system/lockstead.service"
CONFIG = "/etc/lockstead/lockstead.toml"
SHARED_FILES = [
    "man/man1/lockstead-serve.1.gz",
    "bash-completion/completions/lockstead",
    "zsh/vendor-completions/_lockstead",
    "fish/vendor_completions.d/lockstead.fish",
    "doc/lockstead/copyright",
]
VARIABLES = "DEBIAN_FRONTEND=noninteractive", "FILES=/run/files", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"
# It notes what it is asked.
SYSTEMCTL = """#!/bin/sh
echo "$*" >>/run/asked
[ "$1" != is-active ] || [ -e /run/active ]
"""


class Host:
    """A host that seems to run systemd. Only commands in its chroot change it, so no link can lead to the machine."""

    def __init__(self, sandbox: Sandbox, release: Release, folder: Path) -> None:
        self.sandbox = sandbox
        self.release = release
        self.root = mount_layer(folder)
        for path in "/etc/lockstead", "/var/lib/lockstead":
            assert not self.has(path), "these tests need a machine without a node of its own"
        self.run("mkdir -p /run/files /run/systemd/system; touch /run/asked")
        shutil.copy(*release.files.glob("*.deb"), self.root / "run/files")
        # Slim systems tell dpkg to leave out manual pages.
        self.run("rm -f /etc/dpkg/dpkg.cfg.d/* /var/lib/man-db/auto-update /var/lib/apt/lists/*_Packages*")
        self.run(f"printf %s {shlex.quote(SYSTEMCTL)} >/run/systemctl; install /run/systemctl /usr/bin")

    def inside(self, command: str) -> list[str | Path]:
        return ["chroot", self.root, "/usr/bin/env", "-i", *VARIABLES, "bash", "-euc", command]

    def run(self, command: str) -> str:
        return run(*self.inside(command))

    def has(self, path: str) -> bool:
        return attempt(*self.inside(f"test -e {path}")).returncode == 0

    def was_asked(self, verbs: str) -> list[str]:
        return re.findall(rf"(?m)^(?:{verbs}) .*lockstead", self.run("cat /run/asked"))

    def install(self) -> None:
        (command,) = self.release.commands("docs/install.md", "The program", ".deb")
        self.run(command)

    def start_node(self) -> subprocess.Popen:
        """Sets it up as in docs/deploy.md, and starts it as the unit says."""
        self.run("lockstead setup /run/cluster --node 127.0.0.1")
        # With -D, scp talks to this program, and connects to no host.
        self.run(f"umask 077; scp -D {SFTP_SERVER} -r /run/cluster/127.0.0.1/* root@127.0.0.1:/etc/lockstead")
        unit = self.run(f"cat {UNIT}").replace("\\\n", "")
        for command in re.findall(r"(?m)^ExecStartPre=-\+(.*)", unit):
            self.run(shlex.join(shlex.split(command)))
        (user,) = re.findall("(?m)^User=(.*)", unit)
        (command,) = re.findall("(?m)^ExecStart=(.*)", unit)
        self.run(f"install -d -m 700 -o {user} /var/lib/lockstead; touch /run/active")
        as_user = f"setpriv --reuid {user} --regid {user} --init-groups"
        return self.sandbox.start(*self.inside(f"export STATE_DIRECTORY=/var/lib/lockstead; exec {as_user} {command}"))

    def take_lock(self) -> None:
        certificates = "--ca /run/cluster/ca.pem --cert /run/cluster/admin/admin.pem"
        self.run(f"lockstead exec job --timeout 60s --endpoints https://127.0.0.1:7401 {certificates} -- true")


def mount_layer(folder: Path) -> Path:
    run("mount", "-t", "tmpfs", "tmpfs", folder)
    for name in "upper", "work", "root":
        (folder / name).mkdir()
    root = folder / "root"
    run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir=/,upperdir={folder}/upper,workdir={folder}/work", root)
    run("mount", "-t", "proc", "proc", root / "proc")
    run("mount", "-t", "tmpfs", "tmpfs", root / "run")
    # A tmpfs is sticky by default. Then even root's shell can't write to a device of another owner.
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", root / "dev")
    run("cp", "--archive", "/dev/null", "/dev/zero", "/dev/random", "/dev/urandom", "/dev/fd", root / "dev")
    return root


@pytest.fixture
def host(release: Release, app: Path) -> Iterator[Host]:
    with sandboxed() as sandbox:
        yield Host(sandbox, release, app)


def test_an_install_brings_all_files_and_starts_nothing(host):
    host.install()
    assert not host.was_asked("enable|start|restart")
    assert not host.run("dpkg --verify lockstead")
    for file in SHARED_FILES:
        host.run(f"test -s /usr/share/{file}")
    assert host.run("stat -c '%U:%G %a' /etc/lockstead/tls") == "root:lockstead 750\n"
    host.run(f"systemd-analyze verify --man=no {UNIT}")


def test_an_upgrade_keeps_the_node_running_and_its_configuration(host):
    host.install()
    host.start_node()
    configuration = host.run(f"cat {CONFIG}")
    host.take_lock()

    said = host.run("dpkg --install $FILES/*_$(dpkg --print-architecture).deb")
    assert not host.was_asked("stop|start|restart|try-restart")
    assert "systemctl restart lockstead" in said
    assert host.run(f"cat {CONFIG}") == configuration
    host.take_lock()


def test_a_removal_stops_the_node_and_a_purge_keeps_its_data(host):
    host.install()
    node = host.start_node()
    host.take_lock()

    host.run("dpkg --remove lockstead")
    assert host.was_asked("stop")
    node.terminate()
    assert node.wait(60) == 0
    assert host.has(CONFIG)
    assert not host.has("/usr/bin/lockstead")

    said = host.run("dpkg --purge lockstead")
    assert not host.has(CONFIG)
    assert host.has("/var/lib/lockstead/node/identity.json")
    assert host.has("/etc/lockstead/tls/node.pem")
    assert host.has("/etc/lockstead/state/existing-cluster"), "a purge allows no second cluster"
    assert "/var/lib/lockstead was kept" in said


def test_a_purge_leaves_no_folder_on_a_host_that_only_used_the_command_line(host):
    host.run("rm -r /run/systemd")
    # The second install finds the user that the first has left.
    for _ in range(2):
        host.install()
        host.run("dpkg --purge lockstead")
        assert not host.has("/etc/lockstead")
