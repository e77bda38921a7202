"""Models of GitHub's and GitLab's runners: how they read a pipeline, start a job's shell, and cancel it.

They follow ProcessInvoker.cs in actions/runner, and shells/bash.go and helpers/process/killer_unix.go in gitlab-runner.
They run one job at a time, and ignore the keys that choose a branch or a runner. tests/system/runners has real runners,
but those don't send the services' signals.
"""

import os
import re
import shlex
import signal
import subprocess
from collections.abc import Generator, Iterable
from contextlib import ExitStack, suppress
from graphlib import TopologicalSorter
from pathlib import Path
from string import Template

from tests.support.examples.blocks import BLOCK
from tests.support.expect import PATIENCE, eventually
from tests.support.product import under_test

EXPRESSION = re.compile(r"\$\{\{ (\S+) \}\}")


def printed(heading: str) -> str:
    """The first code block below this heading of docs/pipelines.md."""
    page = (under_test().tree / "docs/pipelines.md").read_text()
    return BLOCK.search(page, page.index(f"\n## {heading}\n"))[3]


# Starts each shell of a job once the one before has ended, and returns the job's exit code.
type Shells = Generator[subprocess.Popen, None, int]


class Job:
    """A job that has started. It goes on to its next shell only in `poll` and `wait`."""

    def __init__(self, shells: Shells) -> None:
        self.shells = shells
        self.shell = next(shells)
        self.code: int | None = None

    def poll(self) -> int | None:
        while self.code is None and self.shell.poll() is not None:
            try:
                self.shell = next(self.shells)
            except StopIteration as end:
                self.code = end.value
        return self.code

    def wait(self) -> int:
        eventually("the job ends", lambda: self.poll() is not None, within=PATIENCE)
        return self.code


class Run:
    """One run of a pipeline, in a folder of its own. Closing `stack` kills its processes."""

    # The heading above the pipeline in docs/pipelines.md.
    HEADING: str

    def __init__(self, pipeline: dict, number: int, folder: Path, variables: dict[str, str], stack: ExitStack) -> None:
        self.pipeline = pipeline
        self.number = number
        self.attempt = 1
        self.folder = folder
        self.variables = variables
        self.stack = stack
        self.jobs = self.read_jobs()
        self.is_cancelled = False
        # Those of GitHub's steps and jobs, by the expressions that read them.
        self.outputs: dict[str, str] = {}
        self.log = folder / "log"
        self.log.touch()
        # Pytest shows this only if the test fails.
        stack.callback(lambda: print(self.log.read_text()))

    def read_jobs(self) -> dict[str, dict]:
        """The jobs in the order in which they run. Fails if two could run at once."""
        raise NotImplementedError

    def is_due(self, job: str, codes: dict[str, int]) -> bool:
        """Whether the job runs after earlier ones with these exit codes."""
        raise NotImplementedError

    def shells(self, job: str) -> Shells:
        raise NotImplementedError

    def send_cancel(self, shell: subprocess.Popen) -> None:
        raise NotImplementedError

    def start(self, job: str) -> Job:
        return Job(self.shells(job))

    def cancel(self, job: Job) -> None:
        """Sends the first signal of a cancel."""
        self.is_cancelled = True
        self.send_cancel(job.shell)

    def retry(self) -> None:
        self.attempt += 1
        self.is_cancelled = False

    def run(self, *jobs: str) -> dict[str, int]:
        """Runs these jobs, or all. Returns the exit codes of those that were not skipped."""
        return self.run_after({}, jobs or self.jobs)

    def finish(self, first_job: Job) -> dict[str, int]:
        """Like `run` for all jobs, of which the first has already started."""
        first, *later = self.jobs
        return self.run_after({first: first_job.wait()}, later)

    def run_after(self, codes: dict[str, int], jobs: Iterable[str]) -> dict[str, int]:
        for job in jobs:
            if self.is_due(job, codes):
                codes[job] = self.start(job).wait()
        return codes

    def spawn(self, words: list[str], stdin: str, variables: dict[str, str]) -> subprocess.Popen:
        with self.log.open("a") as log:
            shell = subprocess.Popen(
                # The shell must not inherit the test's ignored signals.
                ["env", "--default-signal", *words],
                cwd=self.folder,
                env=variables,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                start_new_session=True,
                text=True,
            )
        self.stack.enter_context(shell)
        self.stack.callback(self.kill)
        with shell.stdin:
            shell.stdin.write(stdin)
        return shell

    def processes(self) -> list[int]:
        """Only the run's processes have its folder as their working directory."""
        found = []
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with suppress(OSError):
                if os.readlink(f"/proc/{pid}/cwd") == str(self.folder):
                    found.append(int(pid))
        return found

    def signal_all(self, number: int) -> None:
        for pid in sorted(self.processes(), reverse=True):
            with suppress(ProcessLookupError):
                os.kill(pid, number)

    def kill(self) -> None:
        """Ends all processes as a power cut does: none gets to react to the end of another."""
        self.signal_all(signal.SIGSTOP)
        self.signal_all(signal.SIGKILL)

    def until_idle(self) -> None:
        eventually("the job's processes end", lambda: not self.processes(), within=PATIENCE)


class GitHub(Run):
    HEADING = "GitHub Actions"

    def read_jobs(self) -> dict[str, dict]:
        declared = self.pipeline["jobs"]
        needs = {name: job.get("needs", []) for name, job in declared.items()}
        graph = TopologicalSorter({name: [each] if isinstance(each, str) else each for name, each in needs.items()})
        graph.prepare()
        jobs = {}
        while graph.is_active():
            [name] = graph.get_ready()
            jobs[name] = declared[name]
            graph.done(name)
        return jobs

    def is_due(self, job: str, codes: dict[str, int]) -> bool:
        return self.is_met(self.jobs[job].get("if"), codes.values())

    def is_met(self, condition: str | None, earlier_codes: Iterable[int]) -> bool:
        if condition == "always()":
            return True
        # GitHub adds `success() &&` to a condition without a status function.
        if self.is_cancelled or any(earlier_codes):
            return False
        if condition is None:
            return True
        output, value = re.fullmatch(r"(\S+) != '(\w+)'", condition).groups()
        return self.outputs.get(output) != value

    def shells(self, job: str) -> Shells:
        script = self.folder / f"{job}.step"
        output = self.folder / f"{job}.output"
        variables = self.variables_of_a_step() | {"GITHUB_OUTPUT": str(output)}
        for step in self.jobs[job]["steps"]:
            if "run" not in step or ("if" in step and not self.is_met(step["if"], [])):
                continue
            script.write_text(step["run"])
            output.write_text("")
            shell = self.spawn(["bash", "-e", str(script)], "", variables)
            yield shell
            if shell.returncode:
                return shell.returncode
            for line in output.read_text().splitlines():
                name, value = line.split("=", 1)
                self.outputs[f"steps.{step['id']}.outputs.{name}"] = value
        for name, value in self.jobs[job].get("outputs", {}).items():
            self.outputs[f"needs.{job}.outputs.{name}"] = self.outputs.get(EXPRESSION.fullmatch(value)[1], "")
        return 0

    def variables_of_a_step(self) -> dict[str, str]:
        variables = self.variables | {"GITHUB_RUN_ID": str(self.number)}
        context = {
            "github.repository": "acme/shop",
            "github.run_id": str(self.number),
            "github.run_attempt": str(self.attempt),
            # A step gets a secret only if the workflow passes it on.
            "secrets.LOCKSTEAD_KEY": variables.pop("LOCKSTEAD_KEY"),
        }
        for name, value in self.pipeline["env"].items():
            variables[name] = EXPRESSION.sub(lambda found: context[found[1]], value)
        return variables

    def send_cancel(self, shell: subprocess.Popen) -> None:
        shell.send_signal(signal.SIGINT)


class GitLabShell(Run):
    """The shell executor. Its bash is a login shell, but here the machine's profile would replace the test's PATH."""

    HEADING = "GitLab"
    SHELL = "bash", "-o", "pipefail"

    def read_jobs(self) -> dict[str, dict]:
        declared = {name: self.pipeline[job["extends"]] | job for name, job in self.pipeline.items() if "script" in job}
        jobs = {}
        for stage in self.pipeline["stages"]:
            [name] = [name for name, job in declared.items() if job["stage"] == stage]
            jobs[name] = declared[name]
        return jobs

    def is_due(self, job: str, codes: dict[str, int]) -> bool:
        passed = (code in (0, self.jobs[name]["allow_failure"]["exit_codes"]) for name, code in codes.items())
        return not self.is_cancelled and all(passed)

    def shells(self, job: str) -> Shells:
        shell = self.start_lines(self.jobs[job]["script"], "running")
        yield shell
        status = "canceled" if self.is_cancelled else "failed" if shell.returncode else "success"
        yield self.start_lines(self.jobs[job]["after_script"], status)
        return shell.returncode

    def start_lines(self, lines: list[str], status: str) -> subprocess.Popen:
        predefined = {"CI_PROJECT_PATH": "acme/shop", "CI_PIPELINE_ID": str(self.number), "CI_JOB_STATUS": status}
        own = {name: Template(value).substitute(predefined) for name, value in self.pipeline["variables"].items()}
        commands = f"eval {shlex.quote('\n'.join(lines))}"
        # Before 19.1, this flag is off by default. Without the parentheses, bash turns every failure's exit code into 1.
        if own.get("FF_USE_NEW_BASH_EVAL_STRATEGY") == "true":
            commands = f"({commands})"
        # The commands have an empty pipe as their stdin.
        script = f"trap exit HUP TERM\n: | {commands}\n"
        return self.spawn([*self.SHELL, "-e"], script, self.variables | predefined | own)

    def send_cancel(self, shell: subprocess.Popen) -> None:
        os.killpg(shell.pid, signal.SIGTERM)


class GitLabDocker(GitLabShell):
    """The Docker executor, with an image that has no bash."""

    SHELL = ("sh",)

    def send_cancel(self, shell: subprocess.Popen) -> None:
        """Each process gets SIGTERM, the newest first. The real runner also waits up to 6 s for each."""
        self.signal_all(signal.SIGTERM)
