"""The manual's crontabs, as Debian's cron runs them, and its unit for a job.

The cluster has TLS, as after `setup`.
"""

import re
import shlex
import subprocess
import threading
from collections.abc import Iterator
from contextlib import closing
from datetime import date
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.examples.blocks import BLOCK
from tests.support.expect import PATIENCE, eventually
from tests.support.product import under_test
from tests.support.sandbox import SANDBOX_TOOLS, Sandbox, private_mounts
from tests.support.tools import Debian, Unpacked

# The scopes that the pages name.
KEYS = {"nightly": "acquire:jobs/*", "monitor": "read:*", "backup": "read:*"}
# Cron runs each line by this shell, which notes the exit code.
SHELL = '#!/bin/sh\n/bin/sh "$@" 2>>{folder}/stderr\necho $? >{folder}/new && mv {folder}/new {folder}/code\n'
# Cron sees only the test's crontab. Its /run is empty, so it runs the lines for @reboot.
START_CRON = """
mount -t tmpfs none /run && mount -t tmpfs none /var/spool && mkdir -p /var/spool/cron/crontabs
[ ! -e /etc/crontab ] || mount --bind /dev/null /etc/crontab
[ ! -e /etc/cron.d ] || mount -t tmpfs none /etc/cron.d
install -m 600 "$0" /var/spool/cron/crontabs/root
exec cron -f -L 0
"""
JOB_THAT_AWAITS_A_WAITER = """#!/bin/sh
touch started
until lockstead get "$LOCKSTEAD_NAME" --json | grep -q waiting_ms; do sleep 0.1; done
exit {exit_code}
"""

pytestmark = pytest.mark.needs(*SANDBOX_TOOLS, Debian("curl"), Unpacked("cron"))


class Host:
    """A host with the files that the pages name, all in one folder."""

    def __init__(self, program: Path, cluster: Cluster, folder: Path) -> None:
        self.cluster = cluster
        self.folder = folder
        (folder / "lockstead").symlink_to(program)
        assert cluster.certificates
        (folder / "ca.pem").symlink_to(cluster.certificates.ca)
        for name, scope in KEYS.items():
            (folder / f"{name}.key").touch(0o600)
            (folder / f"{name}.key").write_text(cluster.certificates.new_key(cluster.endpoints, name, scope))
        self.write_program("shell", SHELL.format(folder=folder))
        self.write_program("backup.sh", f"#!/bin/sh\necho ran >>{folder}/runs\n")

    def write_program(self, name: str, text: str) -> None:
        (self.folder / name).write_text(text)
        (self.folder / name).chmod(0o755)

    def lines(self, page: str, tag: str) -> list[str]:
        text = (under_test().tree / page).read_text()
        printed = "".join(block[3] for block in BLOCK.finditer(text) if block[2] == tag)
        printed = re.sub(r"(ENDPOINTS=https?://)\S+", rf"\g<1>{self.cluster.endpoints.split('//')[1]}", printed)
        return re.sub("/etc/lockstead|/usr/local/bin|/var/backups", str(self.folder), printed).splitlines()

    def run_by_cron(self, crontab: list[str], start: str) -> int:
        """Runs the line that begins with `start` at once, with the crontab's variables, and returns its exit code."""
        variables = [line for line in crontab if re.match(r"\w+=", line)]
        [command] = [line for line in crontab if line.startswith(start)]
        file = self.folder / "crontab"
        at_once = "@reboot " + command.split(" ", 5)[5]
        file.write_text("\n".join([f"SHELL={self.folder}/shell", f"HOME={self.folder}", *variables, at_once, ""]))
        code = self.folder / "code"
        code.unlink(missing_ok=True)
        with private_mounts(), closing(Sandbox()) as sandbox:
            sandbox.start("sh", "-ec", START_CRON, file)
            eventually("cron has run the line", code.exists, within=PATIENCE)
        print((self.folder / "stderr").read_text())
        return int(code.read_text())


@pytest.fixture
def host(program: Path, tmp_path: Path) -> Iterator[Host]:
    with Cluster(1, program, tmp_path / "cluster", speaks_tls=True) as cluster:
        yield Host(program, cluster, tmp_path)


@pytest.fixture
def heartbeat() -> Iterator[tuple[str, list[str]]]:
    """The address of a heartbeat service, and the paths that were called."""
    calls = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            calls.append(self.path)
            self.send_response(204)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}", calls
        server.shutdown()


def test_the_crontab_runs_the_job_once(host: Host) -> None:
    for _ in range(2):
        assert host.run_by_cron(host.lines("docs/jobs.md", "text"), "0 3 ") == 0
    assert (host.folder / "runs").read_text() == "ran\n"


def test_the_second_host_prints_what_the_readme_shows(host: Host) -> None:
    run_beside_a_first_host(host, first_exit_code=0)
    assert not (host.folder / "runs").exists()
    readme = "\n".join(host.lines("README.md", "text"))
    shown = readme[readme.index("lockstead: ") :]
    # After a second of waiting, it also says who holds the lock.
    assert without_varying_parts((host.folder / "stderr").read_text()).endswith(without_varying_parts(shown))


def test_with_the_readmes_crontab_the_second_host_takes_over_a_failed_run(host: Host) -> None:
    run_beside_a_first_host(host, first_exit_code=1)
    assert (host.folder / "runs").read_text() == "ran\n"


def run_beside_a_first_host(second: Host, first_exit_code: int) -> None:
    """Runs the README's crontab on two hosts. The first host's job ends once the second host waits for it."""
    # Long after the scheduled time, the second host would add a warning. So the job is due now, in cron's time zone.
    now = subprocess.check_output(["env", "-i", "date", "+%-M %-H * * *"], text=True).strip()
    printed = second.lines("README.md", "text")
    crontab = [line.replace("--schedule '0 3 * * *'", f"--schedule '{now}'") for line in printed]
    variables = [line for line in crontab if re.match(r"\w+=", line)]
    [command] = [line.removeprefix("0 3 * * * ") for line in crontab if line.startswith("0 3 * * * ")]
    assert now in command, "--schedule must be the same as cron's schedule"

    home = second.folder / "first"
    home.mkdir()
    second.write_program("first/backup.sh", JOB_THAT_AWAITS_A_WAITER.format(exit_code=first_exit_code))
    with subprocess.Popen(["env", "-i", *variables, "sh", "-c", f"exec {command}"], cwd=home) as first:
        try:
            eventually("the first host has started the job", (home / "started").exists, within=PATIENCE)
            assert second.run_by_cron(crontab, "0 3 ") == 0
            assert first.wait(PATIENCE) == first_exit_code
        finally:
            first.terminate()


def without_varying_parts(message: str) -> str:
    """The message on one line, without its times, host name and fencing token."""
    return re.sub(r'\d{4}-\S+Z|(?<=ran on )"[^"]+"|(?<=fence )\d+', "…", " ".join(message.split()))


def test_the_variables_of_the_unit_let_its_job_run(host: Host) -> None:
    unit = "\n".join(host.lines("docs/jobs.md", "ini"))
    variables = shlex.split(" ".join(re.findall(r"(?m)^Environment=(.*)", unit)))
    [command] = re.findall(r"(?m)^ExecStart=(.*)", unit)
    # It would go on for ever, and the test runs at any time of day.
    command = command.replace(" --repeat", "").replace("--start-within 3h", "--start-within 25h")
    words = ["env", "-i", f"PATH={host.folder}", *variables, *shlex.split(command)]
    subprocess.run(words, check=True, timeout=PATIENCE)
    assert (host.folder / "runs").read_text() == "ran\n"


def test_the_heartbeat_is_called_only_while_all_is_well(host: Host, heartbeat: tuple[str, list[str]]) -> None:
    address, calls = heartbeat
    crontab = [line.replace("https://heartbeat.example", address) for line in host.lines("docs/jobs.md", "text")]
    [node] = host.cluster.nodes
    # The crontab's own key can't read this job, and it is not overdue.
    job = host.folder / "lockstead", "exec", "other/job", "--schedule=@yearly", "--overdue-after=3650d"

    assert node.run(*job, "false").returncode == 1
    assert host.run_by_cron(crontab, "*/5 ") == 1
    assert calls == []

    node.output(*job, "true")
    assert host.run_by_cron(crontab, "*/5 ") == 0
    assert calls == ["/jobs"]

    node.kill()
    assert host.run_by_cron(crontab, "*/5 ") == 69
    assert calls == ["/jobs"]


def test_each_weekday_has_a_backup_of_its_own(host: Host) -> None:
    days = {date.today()}
    assert host.run_by_cron(host.lines("docs/backup.md", "text"), "0 4 ") == 0
    days.add(date.today())
    [saved] = host.folder.glob("*.backup")
    assert saved.name in {f"lockstead-{day:%a}.backup" for day in days}
    host.cluster.nodes[0].output(host.folder / "lockstead", "backup", "inspect", saved)
