"""Real runners that need neither a service nor containers: act for GitHub's workflows, and gitlab-ci-local."""

import os
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

from tests.support.commands import run
from tests.support.expect import PATIENCE
from tests.support.tools import NODE, Conda, Debian, Npm
from tests.system.examples.runners import printed

# The stand-in for both scripts. A runner may copy the repository, so the test's files are named by variables.
STEP = """#!/bin/sh
trap '' HUP INT TERM
echo "$TEST_NUMBER ${0#./} $LOCKSTEAD_FENCE" >>"$TEST_STEPS"
while [ -e "$TEST_FOLDER/busy" ]; do sleep 0.05; done
[ ! -e "$TEST_FOLDER/broken-${0#./}" ]
"""


class Run:
    """One run of the manual's pipeline, with a repository and a home folder of its own."""

    HEADING: str
    FILE: str

    def __init__(self, number: int, folder: Path, variables: dict[str, str]) -> None:
        self.number = number
        self.folder = folder
        self.repository = folder / "shop"
        self.log = folder / "log"
        self.pipeline = printed(self.HEADING)
        self.process: subprocess.Popen | None = None
        # Without the caller's variables and home folder, a runner finds no settings and no credentials.
        self.variables = variables | {"HOME": str(folder), "TEST_FOLDER": str(folder), "TEST_NUMBER": str(number)}
        self.repository.mkdir(parents=True)

    def command(self) -> list[str]:
        raise NotImplementedError

    def cancel(self) -> None:
        raise NotImplementedError

    def expect_a_cancel(self) -> None:
        """Adapts the pipeline where this runner's cancel differs from the service's."""

    def start(self, branch: str = "main") -> None:
        self.commit(branch)
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                # The runner must not inherit the test's ignored signals.
                ["env", "--default-signal", *self.command()],
                cwd=self.repository,
                env=self.variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def commit(self, branch: str) -> None:
        file = self.repository / self.FILE
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(self.pipeline)
        for script in "migrate.sh", "deploy.sh":
            (self.repository / script).write_text(STEP)
            (self.repository / script).chmod(0o755)
        git = "git", "-c", "user.name=test", "-c", "user.email=test@example.com"
        for words in ("init", "--quiet", "--initial-branch", branch), ("add", "."), ("commit", "--quiet", "-m", "shop"):
            run(*git, *words, cwd=self.repository, env={"HOME": self.folder})

    def succeeds(self) -> bool:
        """Waits for the end of the run."""
        return self.process.wait(PATIENCE) == 0

    def processes(self) -> list[int]:
        """Steps may have sessions and folders of their own, so only their variables identify them."""
        mark = f"TEST_FOLDER={self.folder}".encode()
        found = []
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with suppress(OSError):
                if mark in Path(f"/proc/{pid}/environ").read_bytes().split(b"\0"):
                    found.append(int(pid))
        return found

    def close(self) -> None:
        for pid in self.processes():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        if self.process:
            self.process.wait(PATIENCE)
            # Pytest shows this only if the test fails.
            print(self.log.read_text())


class Act(Run):
    """It copies the repository where the workflow has `actions/checkout`, and doesn't fetch that action."""

    HEADING = "GitHub Actions"
    FILE = ".github/workflows/deploy.yml"
    TOOLS = Conda("act=0.2.87"), Debian("git")

    def __init__(self, number: int, folder: Path, variables: dict[str, str]) -> None:
        super().__init__(number, folder, variables)
        # A step gets a secret only if the workflow passes it on. Without a GITHUB_TOKEN, act would ask `gh` for one.
        secrets = f"LOCKSTEAD_KEY={self.variables.pop('LOCKSTEAD_KEY')}\nGITHUB_TOKEN=unused\n"
        (folder / "secrets").write_text(secrets)
        self.variables["ACT_DISABLE_VERSION_CHECK"] = "1"
        self.variables["DOCKER_HOST"] = f"unix://{folder}/no-docker"

    def command(self) -> list[str]:
        return [
            *("act", "push", "--platform=self-hosted=-self-hosted", "--no-cache-server", "--action-offline-mode"),
            f"--secret-file={self.folder}/secrets",
            "--env=GITHUB_REPOSITORY=acme/shop",
            f"--env=GITHUB_RUN_ID={self.number}",
        ]

    def cancel(self) -> None:
        """Act then kills the step's process with SIGKILL, and goes on with the jobs whose conditions are met."""
        self.process.send_signal(signal.SIGINT)

    def expect_a_cancel(self) -> None:
        # After a cancel, act skips the steps of later jobs, even in a job with `always()`.
        release = "      - run: lockstead release"
        assert release in self.pipeline
        self.pipeline = self.pipeline.replace(release, "      - if: always()\n        run: lockstead release")


class GitLabCiLocal(Run):
    """Its schema is built in, and it uses the network only for `include` and images."""

    HEADING = "GitLab"
    FILE = ".gitlab-ci.yml"
    # It needs a newer Node.js than the other suites.
    TOOLS = NODE, Npm("gitlab-ci-local@4.75.1"), Debian("git", "rsync")

    def command(self) -> list[str]:
        predefined = {"CI_PROJECT_PATH": "acme/shop", "CI_PIPELINE_ID": self.number}
        return [
            *("gitlab-ci-local", "--no-color", f"--ignore-predefined-vars={','.join(predefined)}"),
            *(f"--variable={name}={value}" for name, value in predefined.items()),
        ]

    def succeeds(self) -> bool:
        """With `allow_failure`, the runner goes on and exits with 0 after any failure. Only its summary obeys `exit_codes`."""
        return super().succeeds() and "\n FAIL " not in self.log.read_text()

    def cancel(self) -> None:
        """The runner only exits, so the signal goes to its whole process group, which includes the job."""
        os.killpg(self.process.pid, signal.SIGTERM)
