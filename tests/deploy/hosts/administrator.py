"""The administrator's shell."""

import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.expect import PATIENCE, require

HOSTS = ["n1.example", "n2.example", "n3.example"]
TTL_SECONDS = 10
COMMAND_SECONDS_MAX = 600
VARIABLES = "[ ! -e cluster/admin/env.sh ] || . cluster/admin/env.sh\n"


def commands_in(output: str, program: str) -> str:
    """The commands of one program among those that `lockstead` has printed."""
    commands = re.findall(rf"(?m)^  ({program} .*)", output)
    require(commands, f"expected a command of {program} in:\n{output}")
    return "\n".join(commands)


def attempt(commands: str) -> subprocess.CompletedProcess[str]:
    shell = "bash", "-c", VARIABLES + commands
    return subprocess.run(shell, input="", capture_output=True, text=True, timeout=COMMAND_SECONDS_MAX, check=False)


def run(commands: str) -> str:
    """Each command must succeed."""
    ran = attempt(f"set -e\n{commands}")
    require(ran.returncode == 0, f"expected exit code 0, came {ran.returncode}:\n{commands}\n{ran.stdout}{ran.stderr}")
    return ran.stdout


def paste(block: str) -> int:
    """Runs a block as a terminal does, without `set -e`, and returns its exit status. The shell must stay open."""
    ran = attempt(f"{block}\necho exit status $?")
    print(block, ran.stdout, ran.stderr, sep="\n")
    status = re.search(r"exit status (\d+)\n\Z", ran.stdout)
    require(status, "the block has closed the shell")
    return int(status[1])


def on_host(host: str, commands: str) -> str:
    return run(shlex.join(["ssh", f"root@{host}", f"set -e; {commands}"]))


def install_package(host: str, package: Path) -> None:
    run(f"scp {package} root@{host}:")
    on_host(host, f"dpkg --install {package.name}")


@contextmanager
def holding() -> Iterator[subprocess.Popen[str]]:
    """A job runs under a lock from the beginning to the end of the block."""
    command = f"{VARIABLES}exec lockstead exec job --ttl {TTL_SECONDS}s -- sh -c 'echo held; read line'"
    with subprocess.Popen(["bash", "-c", command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        require(holder.stdout.readline() == "held\n", "the holder didn't get its lock")
        yield holder
        holder.communicate("end\n", timeout=PATIENCE)
        require(holder.returncode == 0, f"the holder has lost its lock: it exits with {holder.returncode}")
