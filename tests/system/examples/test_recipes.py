"""docs/recipes.md: each command reaches the program that it names, and each fenced write refuses a lower fencing token."""

import os
import re
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.examples.blocks import BLOCK
from tests.support.product import under_test
from tests.support.real_redis import REDIS_TOOLS, real_redis

PAGE = (under_test().tree / "docs/recipes.md").read_text()
# The programs that the page's commands start, in order, and whether each has a lock.
RUNS = [
    "backup.sh locked",
    "backup.sh locked",
    "notify.sh locked",
    "migrate locked",
    "server",
    "deploy.sh locked",
    "terraform locked",
    "scheduler locked",
    "encode.sh locked",
    "encode.sh locked",
    "train.sh locked",
    "import.sh locked",
    "backup.sh locked",
    "transfer.sh locked",
    "report.sh locked",
]
# Fencing tokens in the order of their writes, and how many rows each may change.
WRITES = (7, 1), (7, 1), (9, 1), (8, 0), (9, 1)


class Shell:
    """A folder with stand-ins for the user's programs. Each writes down its name, and whether it has a lock."""

    def __init__(self, folder: Path, program: Path, endpoints: str) -> None:
        self.folder = folder
        self.runs = folder / "runs"
        self.runs.touch()
        self.variables = os.environ | {
            "PATH": f"{folder}:{os.environ['PATH']}",
            "LOCKSTEAD_ENDPOINTS": endpoints,
            "USER": "ann",
            "CI_JOB_URL": "https://ci.example/7",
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


@pytest.fixture
def shell(program: Path, tmp_path: Path) -> Iterator[Shell]:
    with Cluster(1, program, tmp_path / "cluster") as cluster:
        yield Shell(tmp_path, program, cluster.endpoints)


def blocks(tag: str) -> list[str]:
    return [block[3] for block in BLOCK.finditer(PAGE) if block[2] == tag]


def commands() -> list[str]:
    of_cron = [line.split(" ", 5)[5] for line in "".join(blocks("text")).splitlines() if line.startswith("0 3 ")]
    of_units = re.findall(r"^ExecStart=(.*)", "".join(blocks("ini")), re.MULTILINE)
    return of_cron + of_units + [block for block in blocks("sh") if "LOCKSTEAD_ENDPOINTS" not in block]


def command_with(job: str) -> str:
    return next(command for command in commands() if f"./{job}" in command)


def test_no_command_names_the_folder_of_the_program() -> None:
    assert "/bin/lockstead" not in PAGE, "the .deb and the tarball install the program in different folders"


def test_each_command_reaches_its_program(shell: Shell) -> None:
    for printed in commands():
        command = printed.replace("/usr/local/bin/", "./").replace("/var/lock/app", str(shell.folder / "locks"))
        # Leader election and the systemd unit would go on for ever.
        command = command.replace(" --repeat", "")
        # The test runs at any time of day.
        shell.run(re.sub(r"--start-within \w+", "--start-within 25h", command))
    assert shell.runs.read_text().splitlines() == RUNS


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


def test_the_sql_refuses_a_lower_fencing_token() -> None:
    for_new_table, for_old_table = blocks("sql")
    with closing(sqlite3.connect(":memory:")) as database:
        database.execute("CREATE TABLE invoice (id INTEGER PRIMARY KEY, state TEXT)")
        database.execute("INSERT INTO invoice VALUES (1, 'new')")
        for block in for_new_table, for_old_table:
            schema, write = block.split(";\n", 1)
            database.execute(schema)
            for fence, rows in WRITES:
                values = {"id": 1, "body": f"by {fence}", "state": f"by {fence}", "fence": fence}
                assert database.execute(write, values).rowcount == rows, (write, fence)


@pytest.mark.needs(REDIS_TOOLS)
def test_the_script_for_redis_refuses_a_lower_fencing_token(tmp_path: Path) -> None:
    [script] = blocks("lua")
    with real_redis(tmp_path) as port:
        for last_digit, rows in WRITES:
            # It is as large as real ones, because Lua's numbers are floats.
            fence = 1_797_934_000_000_000 + last_digit
            words = ["EVAL", script, "2", "report", "report:fence", f"by {fence}", str(fence)]
            reply = subprocess.check_output(["redis-cli", "-p", str(port), *words], text=True, timeout=60)
            assert reply == f"{rows}\n", fence
