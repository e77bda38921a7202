"""Other programs, such as the test runners of other languages."""

import os
import shlex
import signal
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from tests.support.expect import Unexpected


def inherited_variables() -> dict[str, str]:
    """A copy of `os.environ` for other threads than pytest's, which removes a variable after each test."""
    return {name: value for name in os.environ if (value := os.environ.get(name)) is not None}


def run(
    *command: object, cwd: Path | None = None, env: Mapping[str, object] | None = None, timeout: float = 900
) -> None:
    """Runs a command that must succeed, with `env` added to this process's variables.

    Its output is the test's, so pytest shows it after a failure. Its process group ends with it.
    """
    words = [str(word) for word in command]
    variables = os.environ | {name: str(value) for name, value in (env or {}).items()}
    with subprocess.Popen(words, cwd=cwd, env=variables, stdin=subprocess.DEVNULL, process_group=0) as process:
        try:
            process.wait(timeout)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    if process.returncode != 0:
        raise Unexpected(f"exit code {process.returncode}: {shlex.join(words)}")
