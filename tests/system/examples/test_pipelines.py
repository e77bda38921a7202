"""The recipe "One lock for a whole pipeline": its YAML, run by the models in runners.py against a node with TLS."""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from functools import cache
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.examples.blocks import BLOCK
from tests.support.expect import PATIENCE, eventually
from tests.support.product import under_test
from tests.support.tools import Conda, Debian, Pypi
from tests.system.examples.runners import GitHub, GitLabDocker, GitLabShell, Run

YAML = Pypi("pyyaml==6.0.3")
LOCK = "deploy/shop"
ALL_PASS = {"lock": 0, "migrate": 0, "deploy": 0, "unlock": 0}
# The stand-in for both scripts. It only notes signals, so the test decides how long its clean-up takes.
STEP = """#!/bin/sh
trap ': >got-int' INT
trap ': >got-term' TERM
echo "$0 $LOCKSTEAD_FENCE" >>steps
while [ -e busy ]; do sleep 0.02; done
[ ! -e broken ] || exit 3
: >finished
"""

pytestmark = pytest.mark.needs(YAML)
on_each_runner = pytest.mark.parametrize("runner", [GitHub, GitLabShell, GitLabDocker])


class Project:
    """A project's API key, and the runs of its pipeline."""

    def __init__(self, program: Path, cluster: Cluster, folder: Path, stack: ExitStack) -> None:
        self.folder = folder
        self.stack = stack
        self.number = 1040
        (folder / "lockstead").symlink_to(program)
        self.variables = {
            "PATH": f"{folder}:{os.environ['PATH']}",
            "LOCKSTEAD_ENDPOINTS": cluster.endpoints,
            "LOCKSTEAD_CA": str(cluster.certificates.ca),
            "LOCKSTEAD_KEY": cluster.certificates.new_key(cluster.endpoints, "shop", f"acquire:{LOCK}"),
        }

    def new_run(self, runner: type[Run], ttl: str = "10m") -> Run:
        self.number += 1
        folder = self.folder / str(self.number)
        folder.mkdir()
        (folder / "steps").touch()
        for script in "migrate.sh", "deploy.sh":
            (folder / script).write_text(STEP)
            (folder / script).chmod(0o755)
        pipeline = parse(printed(runner).replace("--ttl 10m", f"--ttl {ttl}"))
        return runner(pipeline, self.number, folder, self.variables.copy(), self.stack)


@pytest.fixture
def cluster(program: Path, tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(1, program, tmp_path / "cluster", speaks_tls=True) as started:
        yield started


@pytest.fixture
def project(program: Path, cluster: Cluster, tmp_path: Path) -> Iterator[Project]:
    with ExitStack() as stack:
        yield Project(program, cluster, tmp_path, stack)


def printed(runner: type[Run]) -> str:
    page = (under_test().tree / "docs/pipelines.md").read_text()
    return BLOCK.search(page, page.index(f"\n## {runner.HEADING}\n"))[3]


@cache
def parse(text: str) -> dict:
    to_json = "import json, sys, yaml; json.dump(yaml.safe_load(sys.stdin), sys.stdout)"
    return json.loads(subprocess.check_output(["python3", "-c", to_json], input=text, text=True, timeout=PATIENCE))


def steps(run: Run) -> list[str]:
    return (run.folder / "steps").read_text().splitlines()


def start_long_migration(run: Run) -> subprocess.Popen:
    (run.folder / "busy").touch()
    assert run.run("lock") == {"lock": 0}
    shell = run.start("migrate")
    eventually("the migration starts or fails", lambda: steps(run) or shell.poll() is not None, within=PATIENCE)
    assert steps(run)
    return shell


def until_noted(run: Run, pattern: str) -> None:
    eventually(f"the step notes {pattern}", lambda: any(run.folder.glob(pattern)), within=PATIENCE)


@pytest.mark.needs(Conda("actionlint=1.7.12"), Debian("shellcheck"))
def test_the_workflow_passes_actionlint() -> None:
    subprocess.run(["actionlint", "-"], input=printed(GitHub), text=True, timeout=PATIENCE, check=True)


@on_each_runner
def test_no_run_gets_between_the_jobs_of_another(runner: type[Run], project: Project, cluster: Cluster) -> None:
    first = project.new_run(runner)
    assert first.run("lock") == {"lock": 0}
    [fence] = cluster.get(LOCK)["fences"]
    assert not re.search("[0-9a-f]{32}", first.log.read_text()), "the log must not have the token"
    second = project.new_run(runner)
    waiting = second.start("lock")
    cluster.until_waiting(LOCK, 1)

    for job in "migrate", "deploy", "unlock":
        assert cluster.get(LOCK)["fences"] == [fence]
        assert first.run(job) == {job: 0}
    assert steps(first) == [f"./migrate.sh {fence}", f"./deploy.sh {fence}"]
    assert waiting.wait(PATIENCE) == 0
    assert second.run("migrate") == {"migrate": 0}


@pytest.mark.parametrize("runner", [GitHub, GitLabShell])
def test_a_failed_run_releases_and_only_a_whole_rerun_deploys(
    runner: type[Run], project: Project, cluster: Cluster
) -> None:
    run = project.new_run(runner)
    (run.folder / "broken").touch()
    assert run.run() == {"lock": 0, "migrate": 3, "unlock": 0}
    assert cluster.get(LOCK)["fences"] == []

    (run.folder / "broken").unlink()
    run.attempt += 1
    assert run.run("migrate", "deploy", "unlock") == {"migrate": 76, "unlock": 0}
    assert len(steps(run)) == 1

    run.attempt += 1
    rerun = run if runner is GitHub else project.new_run(runner)
    assert rerun.run() == ALL_PASS
    assert cluster.get(LOCK)["fences"] == []


@on_each_runner
def test_a_cancel_ends_the_wait_and_spares_the_holder(runner: type[Run], project: Project, cluster: Cluster) -> None:
    holder = project.new_run(runner)
    assert holder.run("lock") == {"lock": 0}
    run = project.new_run(runner)
    waiting = run.start("lock")
    cluster.until_waiting(LOCK, 1)

    run.cancel(waiting)
    run.until_idle()
    cluster.until_waiting(LOCK, 0)
    assert run.run("unlock") == {"unlock": 0}
    assert holder.run("migrate", "unlock") == {"migrate": 0, "unlock": 0}
    assert cluster.get(LOCK)["fences"] == []


@on_each_runner
def test_a_cancelled_step_cleans_up_under_the_lock(runner: type[Run], project: Project, cluster: Cluster) -> None:
    run = project.new_run(runner)
    run.cancel(start_long_migration(run))
    until_noted(run, "got-*")
    (run.folder / "busy").unlink()
    run.until_idle()
    assert (run.folder / "finished").exists()
    assert cluster.get(LOCK)["fences"]

    # On GitLab, the user runs this command.
    assert run.run("unlock") == {"unlock": 0}
    assert cluster.get(LOCK)["fences"] == []


def test_github_ends_a_step_that_ignores_the_cancel(project: Project, cluster: Cluster) -> None:
    run = project.new_run(GitHub)
    shell = start_long_migration(run)
    run.cancel(shell)
    until_noted(run, "got-int")
    # The runner sends these after 7.5 s and 10 s, again only to the process that it has started.
    shell.terminate()
    until_noted(run, "got-term")
    shell.kill()
    run.until_idle()
    assert cluster.get(LOCK)["fences"]

    assert run.run("unlock") == {"unlock": 0}
    assert cluster.get(LOCK)["fences"] == []


def test_the_lock_of_a_dead_runner_passes_on_after_its_ttl(project: Project, cluster: Cluster) -> None:
    dead = project.new_run(GitHub, ttl="5s")
    start_long_migration(dead)
    dead.kill()
    successor = project.new_run(GitHub)
    assert successor.run("lock") == {"lock": 0}
    [hold] = cluster.ask(f"/v1/locks/history?name={LOCK}")["holds"]
    assert hold["why"] == "expired"

    assert dead.run("deploy", "unlock") == {"deploy": 76, "unlock": 0}
    assert successor.run("migrate") == {"migrate": 0}


def test_a_job_with_another_api_key_is_not_the_owner(project: Project, cluster: Cluster) -> None:
    run = project.new_run(GitHub)
    assert run.run("lock") == {"lock": 0}
    run.variables["LOCKSTEAD_KEY"] = cluster.certificates.new_key(cluster.endpoints, "other", f"acquire:{LOCK}")
    assert run.run("migrate", "unlock") == {"migrate": 76, "unlock": 0}
    assert steps(run) == []
    assert cluster.get(LOCK)["fences"]
