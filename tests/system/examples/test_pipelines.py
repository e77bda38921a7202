"""The recipe "One lock for a whole pipeline": its YAML, run by the models in runners.py against a node with TLS."""

import json
import os
import re
import signal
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
from tests.system.examples.runners import GitHub, GitLabDocker, GitLabShell, Run, printed

YAML = Pypi("pyyaml==6.0.5")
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
        self.numbers = count(1041)
        (folder / "lockstead").symlink_to(program)
        self.variables = {
            "PATH": f"{folder}:{os.environ['PATH']}",
            "LOCKSTEAD_ENDPOINTS": cluster.endpoints,
            "LOCKSTEAD_CA": str(cluster.certificates.ca),
            "LOCKSTEAD_KEY": cluster.certificates.new_key(cluster.endpoints, "shop", f"acquire:{LOCK}"),
        }

    def new_run(self, runner: type[Run], ttl: str = "10m", number: int | None = None) -> Run:
        """Its `release` has no `--wait`, which would add 5 s to most tests."""
        pipeline, releases = re.subn(r"(lockstead release .*) --wait \w+", r"\1", printed(runner.HEADING))
        assert releases == 1, "the recipe must give `release` a --wait"
        return self.run_of(pipeline.replace("--ttl 10m", f"--ttl {ttl}"), runner, number)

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


@pytest.fixture
def ordered_project(program: Path, project: Project, cluster: Cluster) -> Project:
    scopes = f"--allow=acquire:{LOCK}", "--allow=acquire:order/shop"
    project.variables["LOCKSTEAD_KEY"] = cluster.leader().output(program, "key", "new", "ordered", *scopes).strip()
    return project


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


def newest_only(project: Project, runner: type[Run], number: int) -> Run:
    """A run with the line of "Deploy only the newest build" in both of its places."""
    line = printed("Deploy only the newest build")
    if runner is GitHub:
        line = line.replace("$CI_PIPELINE_ID", "$GITHUB_RUN_ID")
    run = project.new_run(runner, number=number)
    for job in "lock", "migrate":
        run.jobs[job].script = line + run.jobs[job].script
    return run


def printed_rollback() -> str:
    [command] = [each.code for each in examples_of(under_test().tree / "docs/recipes.md") if "rollback.sh" in each.code]
    return command


def until_noted(run: Run, pattern: str) -> None:
    eventually(f"the step notes {pattern}", lambda: any(run.folder.glob(pattern)), within=PATIENCE)


@pytest.mark.needs(Conda("actionlint=1.7.12"), Debian("shellcheck"))
def test_the_workflow_passes_actionlint(tmp_path: Path) -> None:
    settings = tmp_path / "actionlint.yaml"
    settings.write_text("self-hosted-runner: {labels: [lock]}")
    command = ["actionlint", "-config-file", settings, "-"]
    subprocess.run(command, input=printed(GitHub.HEADING), text=True, timeout=PATIENCE, check=True)


def test_github_unlocks_unless_a_step_was_cancelled(project: Project) -> None:
    run = project.new_run(GitHub)

    def unlocks(*results: str) -> bool:
        return run.is_met(run.jobs["unlock"].condition, dict(zip(("lock", "migrate", "deploy"), results, strict=True)))

    assert unlocks("success", "success", "success")
    assert unlocks("failure", "skipped", "skipped")
    assert unlocks("success", "failure", "skipped")
    assert unlocks("success", "success", "failure")
    assert not unlocks("success", "success", "cancelled")
    # GitHub doesn't document the result of a job that a cancel has kept from starting.
    for never_started in "skipped", "cancelled":
        assert unlocks("cancelled", never_started, never_started)
        assert not unlocks("success", "cancelled", never_started)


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

    # The user looks up the owner, and runs this job's command.
    shown = subprocess.check_output(["lockstead", "get", LOCK], env=project.variables, text=True, timeout=PATIENCE)
    assert f"acme/shop/{run.number}" in shown
    assert run.run("unlock") == {"unlock": 0}
    assert cluster.get(LOCK)["fences"] == []


def test_unlock_waits_for_the_processes_of_a_killed_step(project: Project, cluster: Cluster) -> None:
    """GitLab runs `unlock` after a job's time limit, for example."""
    run = project.run_of(printed(GitLabShell.HEADING), GitLabShell)
    # The script dies with `exec`, but a process that it has started gets time to clean up.
    (run.folder / "migrate.sh").write_text("#!/bin/sh\n./deploy.sh\nexit $?\n")
    shell = start_long_migration(run)
    os.killpg(shell.pid, signal.SIGKILL)
    until_noted(run, "got-term")

    assert run.run("unlock") == {"unlock": 0}
    assert run.processes() == []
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


def test_only_the_newest_build_deploys(ordered_project: Project, cluster: Cluster) -> None:
    runs = {number: newest_only(ordered_project, GitLabShell, number) for number in range(1001, 1006)}
    assert runs[1001].run("lock", "migrate") == {"lock": 0, "migrate": 0}
    outdated = runs[1002].start("lock")
    cluster.until_place_is_safe(LOCK, 1)
    operator = ordered_project.new_run(GitLabShell)
    (operator.folder / "rollback.sh").symlink_to("deploy.sh")
    rollback = operator.spawn(["sh", "-c", printed_rollback()], "", operator.variables)
    cluster.until_place_is_safe(LOCK, 2)
    newest = runs[1005].start("lock")
    cluster.until_waiting(LOCK, 3)
    for late in 1003, 1004:
        assert runs[late].run() == {"lock": 75, "unlock": 0}

    assert runs[1001].run("deploy", "unlock") == {"deploy": 0, "unlock": 0}
    assert outdated.wait(PATIENCE) == 0
    assert runs[1002].run("migrate", "deploy", "unlock") == {"migrate": 75, "unlock": 0}
    assert rollback.wait(PATIENCE) == 0
    assert newest.wait(PATIENCE) == 0
    assert runs[1005].run("migrate", "deploy", "unlock") == {"migrate": 0, "deploy": 0, "unlock": 0}

    everyone = runs | {"rollback": operator}
    fences = {name: int(steps(run)[0].split()[1]) for name, run in everyone.items() if steps(run)}
    assert sorted(fences, key=fences.get) == [1001, "rollback", 1005]


def test_a_cancelled_newest_build_refuses_older_ones_and_can_run_again(
    ordered_project: Project, cluster: Cluster
) -> None:
    older = newest_only(ordered_project, GitHub, 1001)
    assert older.run("lock") == {"lock": 0}
    newest = newest_only(ordered_project, GitHub, 1002)
    waiting = newest.start("lock")
    cluster.until_waiting(LOCK, 1)
    newest.cancel(waiting)
    cluster.until_waiting(LOCK, 0)

    assert older.run("migrate", "deploy", "unlock") == {"migrate": 75, "unlock": 0}
    newest.attempt += 1
    assert newest.run() == ALL_PASS
