"""The recipe "One lock for a whole pipeline": its YAML, run by the models in runners.py against a node with TLS."""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from functools import cache
from itertools import count
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.examples.blocks import examples_of
from tests.support.expect import PATIENCE, eventually
from tests.support.product import under_test
from tests.support.tools import Conda, Debian, Pypi
from tests.system.examples.runners import GitHub, GitLabDocker, GitLabShell, Job, Run, printed

YAML = Pypi("pyyaml==6.0.5")
LOCK = "deploy/shop"
# The stand-in for both scripts. It only notes signals, so the test decides how long its clean-up takes.
STEP = """#!/bin/sh
trap ': >got-int' INT
trap ': >got-term' TERM
echo "$0 $LOCKSTEAD_FENCE" >>steps
while [ -e busy ]; do sleep 0.02; done
[ ! -e "broken-${0#./}" ] || exit 3
: >finished
"""

pytestmark = pytest.mark.needs(YAML)
on_each_runner = pytest.mark.parametrize("runner", [GitHub, GitLabShell, GitLabDocker])


class Project:
    """A project's API key, and the runs of its pipeline."""

    def __init__(self, program: Path, cluster: Cluster, folder: Path, stack: ExitStack) -> None:
        self.folder = folder
        self.stack = stack
        self.numbers = count(1041)
        (folder / "lockstead").symlink_to(program)
        self.variables = {
            "PATH": f"{folder}:{os.environ['PATH']}",
            "LOCKSTEAD_ENDPOINTS": cluster.endpoints,
            "LOCKSTEAD_CA": str(cluster.certificates.ca),
            "LOCKSTEAD_KEY": cluster.certificates.new_key(cluster.endpoints, "shop", f"acquire:{LOCK}"),
        }

    def new_run(self, runner: type[Run], ttl: str = "10m", number: int | None = None) -> Run:
        return self.run_of(printed(runner.HEADING).replace("--ttl 10m", f"--ttl {ttl}"), runner, number)

    def run_of(self, pipeline: str, runner: type[Run], number: int | None = None) -> Run:
        number = number or next(self.numbers)
        folder = self.folder / str(number)
        folder.mkdir()
        (folder / "steps").touch()
        for script in "migrate.sh", "deploy.sh":
            (folder / script).write_text(STEP)
            (folder / script).chmod(0o755)
        return runner(parse(pipeline), number, folder, self.variables.copy(), self.stack)


@pytest.fixture
def cluster(program: Path, tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(1, program, tmp_path / "cluster", speaks_tls=True) as started:
        yield started


@pytest.fixture
def project(program: Path, cluster: Cluster, tmp_path: Path) -> Iterator[Project]:
    with ExitStack() as stack:
        yield Project(program, cluster, tmp_path, stack)


@cache
def parse(text: str) -> dict:
    to_json = "import json, sys, yaml; json.dump(yaml.safe_load(sys.stdin), sys.stdout)"
    return json.loads(subprocess.check_output(["python3", "-c", to_json], input=text, text=True, timeout=PATIENCE))


def steps(run: Run) -> list[str]:
    return (run.folder / "steps").read_text().splitlines()


def start_long_migration(run: Run) -> Job:
    (run.folder / "busy").touch()
    job = run.start("migrate")
    eventually("the migration starts or fails", lambda: steps(run) or job.poll() is not None, within=PATIENCE)
    assert steps(run)
    return job


def all_pass(run: Run) -> dict[str, int]:
    return dict.fromkeys(run.jobs, 0)


def outdated(run: Run) -> dict[str, int]:
    """The exit codes of an outdated build. On both services, its pipeline passes."""
    return {"migrate": 0, "unlock": 0} if isinstance(run, GitHub) else {"migrate": 79, "deploy": 79}


def released(cluster: Cluster) -> list[bool]:
    """For each holder, whether it lasts only for its steps."""
    return [holder.get("released", False) for holder in cluster.get(LOCK)["holders"]]


def printed_rollback() -> str:
    [command] = [each.code for each in examples_of(under_test().tree / "docs/recipes.md") if "rollback.sh" in each.code]
    return command


def until_noted(run: Run, pattern: str) -> None:
    eventually(f"the step notes {pattern}", lambda: any(run.folder.glob(pattern)), within=PATIENCE)


@pytest.mark.needs(Conda("actionlint=1.7.12"), Debian("shellcheck"))
def test_the_workflow_passes_actionlint() -> None:
    subprocess.run(["actionlint", "-"], input=printed(GitHub.HEADING), text=True, timeout=PATIENCE, check=True)


@on_each_runner
def test_no_run_gets_between_the_jobs_of_another(runner: type[Run], project: Project, cluster: Cluster) -> None:
    first = project.new_run(runner)
    assert first.run("migrate") == {"migrate": 0}
    [fence] = cluster.get(LOCK)["fences"]
    second = project.new_run(runner)
    waiting = second.start("migrate")
    cluster.until_waiting(LOCK, 1)

    assert not any(first.run(*list(first.jobs)[1:]).values())
    assert steps(first) == [f"./migrate.sh {fence}", f"./deploy.sh {fence}"]
    assert not re.search("[0-9a-f]{32}", first.log.read_text()), "the log must have no token and no step's ID"
    assert second.finish(waiting) == all_pass(second)
    assert cluster.get(LOCK)["fences"] == []


@pytest.mark.parametrize("runner", [GitHub, GitLabShell])
@pytest.mark.parametrize("job", ["migrate", "deploy"])
def test_a_failed_run_releases_and_only_a_whole_rerun_deploys(
    runner: type[Run], job: str, project: Project, cluster: Cluster
) -> None:
    run = project.new_run(runner)
    (run.folder / f"broken-{job}.sh").touch()
    assert run.run()[job] == 3
    assert steps(run)[-1].startswith(f"./{job}.sh")
    assert cluster.get(LOCK)["fences"] == []

    (run.folder / f"broken-{job}.sh").unlink()
    run.retry()
    assert run.run("deploy") == {"deploy": 76}

    run.retry()
    rerun = run if runner is GitHub else project.new_run(runner)
    assert rerun.run() == all_pass(rerun)
    assert cluster.get(LOCK)["fences"] == []


@on_each_runner
def test_a_cancel_ends_the_wait_and_spares_the_holder(runner: type[Run], project: Project, cluster: Cluster) -> None:
    holder = project.new_run(runner)
    migration = start_long_migration(holder)
    run = project.new_run(runner)
    waiting = run.start("migrate")
    cluster.until_waiting(LOCK, 1)

    run.cancel(waiting)
    if runner is GitHub:
        # Only the shell has got the signal. After 10 s, the runner kills the job's processes.
        run.kill()
    cluster.until_waiting(LOCK, 0)
    assert "deploy" not in run.finish(waiting)
    assert released(cluster) == [False]
    (holder.folder / "busy").unlink()
    assert holder.finish(migration) == all_pass(holder)
    assert cluster.get(LOCK)["fences"] == []


def test_github_releases_a_lock_that_is_granted_during_the_cancel(project: Project, cluster: Cluster) -> None:
    held = cluster.hold(LOCK)
    run = project.new_run(GitHub)
    waiting = run.start("migrate")
    cluster.until_waiting(LOCK, 1)

    run.cancel(waiting)
    cluster.release(held)
    waiting.wait()
    assert released(cluster) == [False]
    assert run.finish(waiting)["unlock"] == 0
    assert steps(run) == []
    assert cluster.get(LOCK)["fences"] == []


@pytest.mark.parametrize("runner", [GitLabShell, GitLabDocker])
def test_a_cancelled_step_cleans_up_under_the_released_lock(
    runner: type[Run], project: Project, cluster: Cluster
) -> None:
    """The job's shell ends before its step, so `after_script` runs beside the clean-up."""
    run = project.new_run(runner)
    migration = start_long_migration(run)
    run.cancel(migration)
    until_noted(run, "got-term")
    assert "deploy" not in run.finish(migration)
    assert released(cluster) == [True]

    (run.folder / "busy").unlink()
    cluster.until_free(LOCK)
    assert (run.folder / "finished").exists()


def test_github_unlocks_after_a_cancelled_step_has_cleaned_up(project: Project, cluster: Cluster) -> None:
    run = project.new_run(GitHub)
    migration = start_long_migration(run)
    run.cancel(migration)
    until_noted(run, "got-int")
    (run.folder / "busy").unlink()
    assert run.finish(migration).keys() == {"migrate", "unlock"}
    assert (run.folder / "finished").exists()
    assert cluster.get(LOCK)["fences"] == []


def test_the_processes_of_a_killed_step_keep_the_released_lock(project: Project, cluster: Cluster) -> None:
    run = project.run_of(printed(GitHub.HEADING).replace(" -- ", " --grace 1m -- "), GitHub)
    # The script dies with `exec`, but a process that it has started gets time to clean up.
    (run.folder / "migrate.sh").write_text("#!/bin/sh\n./deploy.sh\nexit $?\n")
    migration = start_long_migration(run)
    migration.shell.kill()
    until_noted(run, "got-term")

    assert run.finish(migration)["unlock"] == 0
    assert released(cluster) == [True]
    (run.folder / "busy").unlink()
    cluster.until_free(LOCK)
    assert (run.folder / "finished").exists()


def test_github_ends_a_step_that_ignores_the_cancel(project: Project, cluster: Cluster) -> None:
    run = project.new_run(GitHub)
    migration = start_long_migration(run)
    run.cancel(migration)
    until_noted(run, "got-int")
    # The runner sends these after 7.5 s and 10 s, again only to the process that it has started.
    migration.shell.terminate()
    until_noted(run, "got-term")
    migration.shell.kill()
    run.until_idle()
    assert released(cluster) == [False]

    assert run.finish(migration)["unlock"] == 0
    assert cluster.get(LOCK)["fences"] == []


def test_the_lock_of_a_dead_runner_passes_on_after_its_ttl(project: Project, cluster: Cluster) -> None:
    dead = project.new_run(GitHub, ttl="5s")
    start_long_migration(dead)
    dead.kill()
    successor = project.new_run(GitHub)
    assert successor.run("migrate") == {"migrate": 0}
    [hold] = cluster.ask(f"/v1/locks/history?name={LOCK}")["holds"]
    assert hold["why"] == "expired"

    assert dead.run("deploy", "unlock") == {"deploy": 76, "unlock": 0}
    assert successor.run("deploy") == {"deploy": 0}


def test_a_job_with_another_api_key_is_not_the_owner(project: Project, cluster: Cluster) -> None:
    run = project.new_run(GitHub)
    assert run.run("migrate") == {"migrate": 0}
    run.variables["LOCKSTEAD_KEY"] = cluster.certificates.new_key(cluster.endpoints, "other", f"acquire:{LOCK}")
    assert run.run("deploy", "unlock") == {"deploy": 76, "unlock": 77}
    assert len(steps(run)) == 1
    assert released(cluster) == [False]


@pytest.mark.parametrize("runner", [GitHub, GitLabShell])
def test_only_the_newest_build_deploys(runner: type[Run], project: Project, cluster: Cluster) -> None:
    runs = {number: project.new_run(runner, number=number) for number in range(1001, 1006)}
    migration = start_long_migration(runs[1001])
    overtaken = runs[1002].start("migrate")
    cluster.until_waiting(LOCK, 1)
    operator = project.new_run(runner)
    (operator.folder / "rollback.sh").symlink_to("deploy.sh")
    rollback = operator.spawn(["sh", "-c", printed_rollback()], "", operator.variables)
    cluster.until_place_is_safe(LOCK, 2)
    newest = runs[1005].start("migrate")
    assert runs[1002].finish(overtaken) == outdated(runs[1002])
    assert runs[1003].run() == outdated(runs[1003])

    (runs[1001].folder / "busy").unlink()
    assert runs[1001].finish(migration) == all_pass(runs[1001])
    assert rollback.wait(PATIENCE) == 0
    assert runs[1005].finish(newest) == all_pass(runs[1005])
    assert runs[1004].run() == outdated(runs[1004])

    everyone = runs | {"rollback": operator}
    fences = {name: int(steps(run)[0].split()[1]) for name, run in everyone.items() if steps(run)}
    assert sorted(fences, key=fences.get) == [1001, "rollback", 1005]


def test_a_failed_newest_build_refuses_older_ones_and_can_run_again(project: Project) -> None:
    older = project.new_run(GitHub)
    newest = project.new_run(GitHub)
    (newest.folder / "broken-migrate.sh").touch()
    assert newest.run() == {"migrate": 3, "unlock": 0}
    assert older.run() == outdated(older)

    (newest.folder / "broken-migrate.sh").unlink()
    newest.retry()
    assert newest.run() == all_pass(newest)
