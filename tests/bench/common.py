"""The parts that all benchmarks share: other programs, the load of `lockstead bench`, and what a process uses."""

import argparse
import json
import os
import subprocess
from pathlib import Path
from typing import NamedTuple

OVERTIME_SECONDS_MAX = 60
# The user's variables must not change a node's settings, or send a client to another cluster.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("LOCKSTEAD_", "ETCD_"))}


class RunError(Exception):
    """The reason why the run ends."""


class Usage(NamedTuple):
    """The times are those of all threads of a process, also of those that have ended."""

    user_seconds: float
    system_seconds: float
    resident_bytes: int

    @property
    def cpu_seconds(self) -> float:
        return self.user_seconds + self.system_seconds


def usage_of(pid: int) -> Usage:
    """See proc_pid_stat(5)."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    ticks_per_second = os.sysconf("SC_CLK_TCK")
    return Usage(
        user_seconds=int(fields[11]) / ticks_per_second,
        system_seconds=int(fields[12]) / ticks_per_second,
        resident_bytes=int(fields[21]) * os.sysconf("SC_PAGESIZE"),
    )


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive number")
    return int(text)


def executable(text: str) -> Path:
    if not (os.path.isfile(text) and os.access(text, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file. To build one, run: cargo build --release")
    return Path(text).absolute()


def output(*command: str | Path, seconds_max: int | None = None, variables: dict[str, str] | None = None) -> str:
    name = Path(command[0]).name
    environment = ENVIRONMENT | (variables or {})
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=seconds_max, env=environment, check=True)
    except subprocess.TimeoutExpired:
        raise RunError(f"{name} did not finish within {seconds_max} s") from None
    except OSError as error:
        raise RunError(f"can't run {command[0]}: {error.strerror}. See --help for what is needed") from None
    except subprocess.CalledProcessError as error:
        raise RunError(f"{name} failed with exit code {error.returncode}: {error.stderr.strip()[-2000:]}") from None
    return done.stdout


def bench_rate(program: str | Path, endpoints: str, *words: str | Path, clients: int, seconds: int) -> float:
    """The operations per second of `lockstead bench`, of which none may fail."""
    options = f"--clients={clients}", f"--seconds={seconds}", f"--endpoints={endpoints}", "--json"
    measured = json.loads(output(program, "bench", *words, *options, seconds_max=seconds + OVERTIME_SECONDS_MAX))
    if measured["failed"]:
        raise RunError(f"{measured['failed']} operations of `lockstead bench` failed")
    return measured["per_second"]
