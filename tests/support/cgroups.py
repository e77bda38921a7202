"""A subtree of cgroups for a container engine or a kubelet, which takes it for the whole machine. It needs root.

Only cgroup v1 is supported. With v2, a cgroup that has processes can't hand controllers down, so the tests would have to
move processes that are not theirs. The mark `ON_CGROUP_V1` in marks.py skips a test there, in CI too.
"""

import os
import shlex
import signal
import subprocess
import sys
import uuid
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.support.expect import PATIENCE, eventually, require
from tests.support.product import ROOT

MOUNTS = Path("/sys/fs/cgroup")
HAS_CGROUP_V1 = (MOUNTS / "memory/memory.limit_in_bytes").exists()


class Cgroup:
    """One cgroup in each hierarchy. The keys are those of /proc/self/cgroup, as in `cpu,cpuacct` or `name=systemd`."""

    def __init__(self, folders: dict[str, Path]) -> None:
        self.folders = folders

    def child(self, name: str) -> Cgroup:
        """It need not exist yet."""
        return Cgroup({controllers: folder / name for controllers, folder in self.folders.items()})

    def create(self) -> None:
        for folder in self.folders.values():
            folder.mkdir()
        # A cpuset begins empty, and takes no process like that.
        if cpuset := self.folders.get("cpuset"):
            for setting in "cpuset.cpus", "cpuset.mems":
                (cpuset / setting).write_text((cpuset.parent / setting).read_text())

    def confined(self, *command: object) -> list[str]:
        """The words that run a command in this cgroup, as the first process of a PID namespace with mounts of its own.

        It sees this cgroup as the root. The rest of /sys is read-only, and so are the kernel's settings, except for
        those of the network: enter a private network first. To kill the process that runs these words ends all of it.
        """
        joins = [f"echo 0 >{shlex.quote(str(folder / 'cgroup.procs'))}" for folder in self.folders.values()]
        unshare = "unshare", "--cgroup", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation=slave"
        mounts = ["mount -t sysfs -o ro sysfs /sys", f"mount -t tmpfs tmpfs {MOUNTS}"]
        for controllers in self.folders:
            mounts += commands_to_mount(controllers)
        settings = [folder for folder in Path("/proc/sys").iterdir() if folder.name != "net"]
        mounts += [f"mount --bind -o ro {folder} {folder}" for folder in settings]
        return [*after(joins), *unshare, *after(mounts), *map(str, command)]

    def remove(self) -> None:
        """Kills its processes, and removes it with all cgroups below it."""
        remove(list(self.folders.values()))


@contextmanager
def cgroup_subtree() -> Iterator[Cgroup]:
    """A new cgroup below this process's own, whose limits therefore still apply.

    Unlike a namespace, a cgroup outlives its processes. So another process removes it, even if pytest is killed.
    """
    subtree = own_cgroup().child(f"lockstead-test-{uuid.uuid4().hex[:8]}")
    command = [sys.executable, "-m", __name__, *subtree.folders.values()]
    with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, start_new_session=True) as remover:
        subtree.create()
        yield subtree
    require(remover.returncode == 0, f"cgroups are left behind: {subtree.folders['memory']}")


def own_cgroup() -> Cgroup:
    """In a container, a hierarchy's mount may begin below its root."""
    mounts = {}
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        _, _, _, root, mount_point, *_ = line.split()
        mounts[Path(mount_point)] = root
    folders = {}
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        mount_point = mount_point_of(controllers)
        if mount_point in mounts:
            folders[controllers] = mount_point / Path(path).relative_to(mounts[mount_point])
    return Cgroup(folders)


def mount_point_of(controllers: str) -> Path:
    """The hierarchy without a name is that of v2. Beside v1, it has no controllers."""
    return MOUNTS / (controllers.removeprefix("name=") or "unified")


def commands_to_mount(controllers: str) -> list[str]:
    mount_point = mount_point_of(controllers)
    kind = f"cgroup -o {controllers}" if controllers else "cgroup2"
    aliases = controllers.split(",") if "," in controllers else []
    links = [f"ln -s {mount_point.name} {MOUNTS / alias}" for alias in aliases]
    return [f"mkdir {mount_point}", f"mount -t {kind} cgroup {mount_point}", *links]


def after(commands: list[str]) -> list[str]:
    """The words that run these commands of the shell, and then become the program in the words that follow."""
    return ["sh", "-ec", "\n".join([*commands, 'exec "$@"']), "sh"]


def remove(roots: list[Path]) -> None:
    def are_gone() -> bool:
        for root in roots:
            for folder, _, _ in os.walk(root, topdown=False):
                with suppress(OSError):
                    kill_processes_of(Path(folder))
                    Path(folder).rmdir()
        return not any(root.exists() for root in roots)

    eventually(f"the cgroup {roots[0].name} is removed", are_gone, within=PATIENCE)


def kill_processes_of(folder: Path) -> None:
    for pid in map(int, (folder / "cgroup.procs").read_text().split()):
        # A process of another PID namespace is listed as 0, which would stand for our own process group.
        if pid != 0:
            os.kill(pid, signal.SIGKILL)
    # A frozen process dies only when it is thawed.
    if (folder / "freezer.state").exists():
        (folder / "freezer.state").write_text("THAWED")


if __name__ == "__main__":
    sys.stdin.read()
    remove([Path(folder) for folder in sys.argv[1:]])
