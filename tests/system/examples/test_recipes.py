"""The guides' recipes: each command reaches the program that it names, and each recipe keeps its promises."""

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.examples.blocks import BLOCK
from tests.support.expect import PATIENCE, eventually
from tests.support.product import under_test

GUIDES = "jobs", "recipes", "kinds-of-locks", "file-locks"
PAGE = "".join((under_test().tree / f"docs/{guide}.md").read_text() for guide in GUIDES)
# The programs that the page's commands start, in order, and whether each has a lock.
RUNS = [
    "backup.sh locked",
    "backup.sh locked",
    "notify.sh locked",
    "migrate locked",
    "server",
    "deploy.sh locked",
    "rollback.sh locked",
    "maintain.sh locked",
    "start.sh locked",
    "build.sh locked",
    "reboot",
    "health-check.sh",
    "scheduler locked",
    "encode.sh locked",
    "encode.sh locked",
    "train.sh locked",
    "import.sh locked",
    "backup.sh locked",
    "transfer.sh locked",
    "report.sh locked",
]
# A stand-in with this line runs until the test creates its gate.
AWAIT_GATE = 'until [ -e "${GATE:-.}" ]; do sleep 0.02; done'


class Shell:
    """A folder with stand-ins for the user's programs. Each writes down its name, and whether it has a lock."""

    def __init__(self, folder: Path, program: Path, endpoints: str, stack: ExitStack) -> None:
        self.folder = folder
        self.stack = stack
        self.runs = folder / "runs"
        self.runs.touch()
        self.variables = os.environ | {
            "PATH": f"{folder}:{os.environ['PATH']}",
            "LOCKSTEAD_ENDPOINTS": endpoints,
            "USER": "ann",
            "CI_PIPELINE_ID": "1042",
            "GIT_CONFIG_GLOBAL": os.devnull,
        }
        (folder / "lockstead").symlink_to(program)
        for name in {run.split()[0] for run in RUNS}:
            self.write_program(name, f'echo {name} ${{LOCKSTEAD_FENCE:+locked}} >>"{self.runs}"')

    def write_program(self, name: str, script: str) -> None:
        (self.folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.folder / name).chmod(0o755)

    def run(self, command: str) -> str:
        return subprocess.check_output(
            ["sh", "-c", command], cwd=self.folder, env=self.variables, text=True, timeout=60
        )

    def start(self, command: str, folder: str = ".", **variables: str) -> subprocess.Popen[str]:
        """Starts a single command, which ends with the test at the latest."""
        words = ["sh", "-c", f"exec {command}"]
        process = subprocess.Popen(
            words, cwd=self.folder / folder, env=self.variables | variables, stderr=subprocess.PIPE, text=True
        )
        self.stack.enter_context(process)
        self.stack.callback(process.terminate)
        return process

    def recorded(self) -> list[str]:
        return self.runs.read_text().splitlines()

    def until_recorded(self, line: str) -> None:
        eventually(f"a stand-in writes {line!r}", lambda: line in self.recorded(), within=PATIENCE)


@pytest.fixture
def cluster(program: Path, tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(1, program, tmp_path / "cluster") as started:
        yield started


@pytest.fixture
def shell(program: Path, cluster: Cluster, tmp_path: Path) -> Iterator[Shell]:
    with ExitStack() as stack:
        yield Shell(tmp_path, program, cluster.endpoints, stack)


@pytest.fixture
def pipeline(shell: Shell) -> Shell:
    """The variables GATE and CODE say when and how a deployment ends."""
    shell.write_program("deploy.sh", f'echo "deploy $CI_PIPELINE_ID" >>runs; {AWAIT_GATE}; exit "${{CODE:-0}}"')
    shell.write_program("rollback.sh", "echo rollback >>runs")
    shell.write_program("maintain.sh", f"echo maintenance >>runs; {AWAIT_GATE}")
    return shell


def blocks(tag: str) -> list[str]:
    return [block[3] for block in BLOCK.finditer(PAGE) if block[2] == tag]


def commands() -> list[str]:
    of_cron = [line.split(" ", 5)[5] for line in "".join(blocks("text")).splitlines() if line.startswith("0 3 ")]
    of_units = re.findall(r"^ExecStart=(.*)", "".join(blocks("ini")), re.MULTILINE)
    of_shell = [block for block in blocks("sh") if "lockstead " in block]
    return of_cron + of_units + of_shell


def command_with(job: str) -> str:
    return next(command for command in commands() if f"./{job}" in command)


def subcommand(words: str) -> str:
    return next(command for command in commands() if command.startswith(f"lockstead {words}"))


def deploy(pipeline: Shell, number: int, **variables: str) -> subprocess.Popen[str]:
    return pipeline.start(command_with("deploy.sh"), CI_PIPELINE_ID=str(number), **variables)


def test_no_command_names_the_folder_of_the_program() -> None:
    assert "/bin/lockstead" not in PAGE, "the .deb and the tarball install the program in different folders"


def test_each_command_reaches_its_program(shell: Shell) -> None:
    shell.run("git init --quiet")
    for printed in commands():
        # It exits with 1 for a free lock. The test of the worktrees runs it.
        if printed.startswith("lockstead get "):
            continue
        command = printed.replace("/usr/local/bin/", "./").replace("/var/lock/app", str(shell.folder / "locks"))
        # Leader election and the systemd unit would go on for ever.
        command = command.replace(" --repeat", "")
        # The test runs at any time of day.
        shell.run(re.sub(r"--start-within \w+", "--start-within 25h", command))
    assert shell.recorded() == RUNS


def test_the_server_does_not_start_after_a_failed_migration(shell: Shell) -> None:
    shell.write_program("migrate", "exit 3")
    with pytest.raises(subprocess.CalledProcessError) as failure:
        shell.run(command_with("migrate"))
    assert failure.value.returncode == 3
    assert shell.runs.read_text() == ""


@pytest.mark.parametrize(
    ("job", "lock", "terms"),
    [
        pytest.param("encode.sh", "encoders", '"limit":4', id="semaphore"),
        pytest.param("train.sh", "gpu/$CUDA_VISIBLE_DEVICES", '"names":["gpu/0"]', id="pool"),
        pytest.param("import.sh", "data/uploads", '"limit":null', id="shared"),
        pytest.param("transfer.sh", "accounts/9", '"names":["accounts/7","accounts/9"]', id="several"),
    ],
)
def test_a_job_holds_the_kind_of_lock_that_its_recipe_promises(shell: Shell, job: str, lock: str, terms: str) -> None:
    shell.write_program(job, f"lockstead get {lock} --json")
    assert terms in shell.run(command_with(job))


def test_deployments_take_turns_and_an_older_one_is_refused(pipeline: Shell, cluster: Cluster) -> None:
    first = deploy(pipeline, 1041, GATE="go")
    pipeline.until_recorded("deploy 1041")
    newest = deploy(pipeline, 1043)
    cluster.until_waiting("deploy/shop", 1)
    late = deploy(pipeline, 1042)
    cluster.until_waiting("deploy/shop", 2)
    assert pipeline.recorded() == ["deploy 1041"]

    pipeline.run("touch go")
    assert [each.wait(PATIENCE) for each in (first, newest, late)] == [0, 0, 75]
    assert pipeline.recorded() == ["deploy 1041", "deploy 1043"]


def test_a_freeze_holds_back_new_builds_but_no_rollback_or_maintenance(pipeline: Shell, cluster: Cluster) -> None:
    assert deploy(pipeline, 1042).wait(PATIENCE) == 0
    pipeline.run(subcommand("pause releases/"))
    frozen = deploy(pipeline, 1043)
    cluster.until_waiting("releases/shop", 1)
    for job in "rollback.sh", "maintain.sh":
        assert pipeline.start(command_with(job)).wait(PATIENCE) == 0

    impatient = pipeline.start(command_with("deploy.sh").replace("--wait 30m", "--wait 0"), CI_PIPELINE_ID="1044")
    assert "the sale is on" in impatient.communicate(timeout=PATIENCE)[1]
    assert impatient.returncode == 75
    assert pipeline.recorded() == ["deploy 1042", "rollback", "maintenance"]

    pipeline.run(subcommand("resume"))
    assert frozen.wait(PATIENCE) == 0
    assert pipeline.recorded()[3:] == ["deploy 1043"]


def test_no_retry_undoes_a_rollback(pipeline: Shell, cluster: Cluster) -> None:
    failing = deploy(pipeline, 1042, GATE="go", CODE="3")
    pipeline.until_recorded("deploy 1042")
    rollback = pipeline.start(command_with("rollback.sh"))
    cluster.until_waiting("deploy/shop", 1)

    pipeline.run("touch go")
    assert rollback.wait(PATIENCE) == 0
    assert failing.wait(PATIENCE) == 3
    assert pipeline.recorded() == ["deploy 1042", "rollback"]
    assert "granted without a number" in failing.communicate(timeout=PATIENCE)[1]
    # The same build may be started again on purpose.
    assert deploy(pipeline, 1042).wait(PATIENCE) == 0


def test_a_deployment_waits_for_maintenance(pipeline: Shell, cluster: Cluster) -> None:
    pipeline.start(command_with("maintain.sh"), GATE="go")
    pipeline.until_recorded("maintenance")
    waiting = deploy(pipeline, 1042)
    cluster.until_waiting("deploy/shop", 1)
    assert pipeline.recorded() == ["maintenance"]

    pipeline.run("touch go")
    assert waiting.wait(PATIENCE) == 0
    assert pipeline.recorded() == ["maintenance", "deploy 1042"]


def test_a_service_outlives_the_deployment_that_starts_it(shell: Shell, cluster: Cluster) -> None:
    [script] = [block for block in blocks("sh") if block.startswith("#!")]
    (shell.folder / "start.sh").write_text(script)
    shell.write_program("shop", f"GATE=request; {AWAIT_GATE}; echo response >>runs")
    try:
        shell.run(command_with("start.sh"))
        assert cluster.get("deploy/shop")["fences"] == []
    finally:
        shell.run("touch request")
    shell.until_recorded("response")


def test_the_worktrees_of_a_repository_build_in_turn(shell: Shell) -> None:
    trees = ["main", "second", "third"]
    shell.write_program("build.sh", f'exec >>../runs; echo "${{PWD##*/}} begins"; {AWAIT_GATE}; echo ends')
    shell.run("git init --quiet main && cp build.sh main && git -C main add build.sh")
    shell.run("git -C main -c user.name=Ann -c user.email=ann@example.test commit --message first")
    queue = shell.folder / "main/.git/.build.lock.queue"

    builds = [shell.start(command_with("build.sh"), "main", GATE="../go")]
    shell.until_recorded("main begins")
    for tree in trees[1:]:
        shell.run(f"git -C main worktree add --quiet ../{tree}")
        builds.append(shell.start(command_with("build.sh"), tree))
        eventually(f"{tree} waits", lambda: len(list(queue.glob("[0-9]*"))) == len(builds) - 1, within=PATIENCE)
    for tree in trees:
        assert shell.run(f"git -C {tree} clean -fdx") == ""
        assert f"tree={shell.folder}/main" in shell.run(f"cd {tree} && {subcommand('get --file')}")
    assert shell.recorded() == ["main begins"]

    shell.run("touch go")
    assert [build.wait(PATIENCE) for build in builds] == [0, 0, 0]
    assert shell.recorded() == ["main begins", "ends", "second begins", "ends", "third begins", "ends"]
    assert builds[0].communicate(timeout=PATIENCE)[1] == ""


def test_two_hosts_of_a_fleet_reboot_at_a_time(shell: Shell, cluster: Cluster) -> None:
    shell.write_program("hostname", 'echo "$HOST"')
    shell.write_program("reboot", 'echo "$HOST" >>runs')
    assert shell.run("command -v reboot") == f"{shell.folder}/reboot\n", "the real one must not run"

    def reboot(host: str) -> int:
        return shell.start(f"sh -c {shlex.quote(subcommand('acquire reboot/'))}", HOST=host).wait(PATIENCE)

    def boot(host: str) -> None:
        shell.run(f"export HOST={host}; {command_with('health-check.sh')}")

    assert [reboot(host) for host in ("web-1", "web-2", "web-3")] == [0, 0, 75]
    places = cluster.get("reboot/web")["fences"]
    # A repeat takes no second place, and an ordinary boot frees none.
    assert reboot("web-1") == 0
    boot("web-3")
    assert cluster.get("reboot/web")["fences"] == places

    boot("web-1")
    assert [reboot(host) for host in ("web-3", "web-4")] == [0, 75]
    assert [run for run in shell.recorded() if run.startswith("web-")] == ["web-1", "web-2", "web-1", "web-3"]


def test_a_follower_learns_of_each_leader(shell: Shell) -> None:
    code = next(block for block in blocks("python") if ".watch(" in block)
    command = ["timeout", "60", sys.executable, "-B", "-c", code]
    variables = shell.variables | {"PYTHONPATH": str(under_test().clients / "python")}
    with subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, text=True) as follower:
        try:
            assert follower.stdout.readline() == "the leader is nobody\n"
            shell.run("lockstead exec leader/scheduler --label address=10.0.0.7:8080 -- true")
            assert follower.stdout.readline() == "the leader is 10.0.0.7:8080\n"
            assert follower.stdout.readline() == "the leader is nobody\n"
        finally:
            follower.terminate()
