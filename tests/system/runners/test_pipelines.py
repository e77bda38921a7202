"""The YAML of docs/pipelines.md under real runners, against a node with TLS."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import count
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.expect import PATIENCE, eventually
from tests.support.namespaces import private_network
from tests.support.tools import AS_ROOT
from tests.system.runners.real import Act, GitLabCiLocal, Run

LOCK = "deploy/shop"

pytestmark = [pytest.mark.full, pytest.mark.needs(AS_ROOT)]
on_each_runner = pytest.mark.parametrize(
    "runner", [pytest.param(runner, marks=pytest.mark.needs(*runner.TOOLS)) for runner in (Act, GitLabCiLocal)]
)


class Project:
    """A project's API key, the runs of its pipeline, and the steps that they have started."""

    def __init__(self, program: Path, cluster: Cluster, folder: Path, stack: ExitStack) -> None:
        self.folder = folder
        self.stack = stack
        self.numbers = count(1001)
        (folder / "lockstead").symlink_to(program)
        (folder / "steps").touch()
        self.variables = {
            "PATH": f"{folder}:{os.environ['PATH']}",
            "LOCKSTEAD_ENDPOINTS": cluster.endpoints,
            "LOCKSTEAD_CA": str(cluster.certificates.ca),
            "LOCKSTEAD_KEY": cluster.certificates.new_key(cluster.endpoints, "shop", f"acquire:{LOCK}"),
            "TEST_STEPS": str(folder / "steps"),
        }

    def new_run(self, runner: type[Run]) -> Run:
        number = next(self.numbers)
        return self.stack.enter_context(closing(runner(number, self.folder / str(number), self.variables)))

    def steps(self) -> list[str]:
        """The run's number, the script and the fencing token of each."""
        return (self.folder / "steps").read_text().splitlines()

    def start_long_migration(self, run: Run) -> None:
        (run.folder / "busy").touch()
        run.start()
        eventually("the migration starts or fails", lambda: self.steps() or run.process.poll() is not None, PATIENCE)
        assert self.steps()


@pytest.fixture
def cluster(program: Path, tmp_path: Path) -> Iterator[Cluster]:
    # Act connects a UDP socket to a public address to learn its own. In this network, no runner has a route out.
    with private_network(), Cluster(1, program, tmp_path / "cluster", speaks_tls=True) as started:
        yield started


@pytest.fixture
def project(program: Path, cluster: Cluster, tmp_path: Path) -> Iterator[Project]:
    with ExitStack() as stack:
        yield Project(program, cluster, tmp_path, stack)


def ended_holds(cluster: Cluster) -> list[dict]:
    return sorted(cluster.ask(f"/v1/locks/history?name={LOCK}")["holds"], key=lambda hold: hold["fence"])


@on_each_runner
def test_two_runs_deploy_in_turn(runner: type[Run], project: Project, cluster: Cluster) -> None:
    first = project.new_run(runner)
    project.start_long_migration(first)
    second = project.new_run(runner)
    second.start()
    cluster.until_waiting(LOCK, 1)

    (first.folder / "busy").unlink()
    assert first.succeeds()
    assert second.succeeds()
    earlier, later = (hold["fence"] for hold in ended_holds(cluster))
    assert project.steps() == [
        f"1001 migrate.sh {earlier}",
        f"1001 deploy.sh {earlier}",
        f"1002 migrate.sh {later}",
        f"1002 deploy.sh {later}",
    ]


@on_each_runner
@pytest.mark.parametrize("scripts", [["migrate.sh"], ["migrate.sh", "deploy.sh"]], ids=["migrate", "deploy"])
def test_a_failed_step_fails_the_run_and_frees_the_lock(
    runner: type[Run], scripts: list[str], project: Project, cluster: Cluster
) -> None:
    run = project.new_run(runner)
    (run.folder / f"broken-{scripts[-1]}").touch()
    run.start()
    assert not run.succeeds()
    assert cluster.get(LOCK)["fences"] == []
    [hold] = ended_holds(cluster)
    assert project.steps() == [f"1001 {script} {hold['fence']}" for script in scripts]


@on_each_runner
def test_an_outdated_build_passes_without_deploying(runner: type[Run], project: Project, cluster: Cluster) -> None:
    holder, overtaken, late, newest = (project.new_run(runner) for _ in range(4))
    project.start_long_migration(holder)
    overtaken.start()
    cluster.until_waiting(LOCK, 1)
    newest.start()
    assert overtaken.succeeds()

    (holder.folder / "busy").unlink()
    assert holder.succeeds()
    assert newest.succeeds()
    late.start()
    assert late.succeeds()
    assert [step.split()[0] for step in project.steps()] == ["1001", "1001", "1004", "1004"]
    assert cluster.get(LOCK)["fences"] == []


@on_each_runner
def test_a_cancelled_waiter_leaves_the_queue_and_spares_the_holder(
    runner: type[Run], project: Project, cluster: Cluster
) -> None:
    holder = project.new_run(runner)
    project.start_long_migration(holder)
    [fence] = cluster.get(LOCK)["fences"]
    waiter = project.new_run(runner)
    waiter.expect_a_cancel()
    waiter.start()
    cluster.until_waiting(LOCK, 1)

    waiter.cancel()
    assert not waiter.succeeds()
    cluster.until_waiting(LOCK, 0)
    if runner is Act:
        assert "Success - Main lockstead release" in waiter.log.read_text()
    (holder.folder / "busy").unlink()
    assert holder.succeeds()
    assert project.steps() == [f"1001 migrate.sh {fence}", f"1001 deploy.sh {fence}"]
    assert cluster.get(LOCK)["fences"] == []


@pytest.mark.needs(*Act.TOOLS)
def test_a_cancelled_step_frees_the_lock_on_github(project: Project, cluster: Cluster) -> None:
    """After a cancel, gitlab-ci-local runs no `after_script`."""
    run = project.new_run(Act)
    run.expect_a_cancel()
    project.start_long_migration(run)

    run.cancel()
    assert not run.succeeds()
    cluster.until_free(LOCK)
    [hold] = ended_holds(cluster)
    assert hold["why"] == "released"
    assert project.steps() == [f"1001 migrate.sh {hold['fence']}"]


@pytest.mark.needs(*GitLabCiLocal.TOOLS)
def test_another_branch_runs_no_job_on_gitlab(project: Project) -> None:
    """Act ignores the branches of a workflow's `on`."""
    run = project.new_run(GitLabCiLocal)
    run.start(branch="feature")
    assert run.succeeds()
    assert "lockstead" not in run.log.read_text()
    assert project.steps() == []
