"""The sample configuration and the systemd unit fit a real node. Each check of the unit must also find a planted fault."""

import re
import subprocess
from functools import cache
from pathlib import Path

import pytest

from tests.support.product import under_test
from tests.support.tools import Debian

pytestmark = pytest.mark.needs(Debian("strace", "systemd-analyze=systemd"))


@pytest.fixture
def unit() -> str:
    return (under_test().tree / "deploy/lockstead.service").read_text()


def test_a_node_on_the_sample_grants_a_lock_only_once(sample_run):
    assert sample_run.first_acquire.returncode == 0, sample_run.first_acquire.stderr
    assert sample_run.first_acquire.stdout.strip()
    assert sample_run.second_acquire.returncode != 0


def test_a_node_on_the_sample_runs_a_job(sample_run):
    assert sample_run.job.returncode == 0, sample_run.job.stderr


def test_a_node_on_the_sample_exits_with_0_on_sigterm(sample_run):
    assert sample_run.exit_code == 0


def test_systemd_understands_the_unit(unit, program, tmp_path):
    assert not complaints(unit, program, tmp_path)


def test_a_misspelt_key_is_found(unit, program, tmp_path):
    assert complaints(unit.replace("NoNewPrivileges", "NoNewPrivilege"), program, tmp_path)


def test_a_missing_program_is_found(unit, program, tmp_path):
    assert complaints(unit.replace("ExecStart=", "ExecStart=/nowhere/"), program, tmp_path)


def test_the_unit_is_hardened(unit, tmp_path):
    review = security_review(unit, tmp_path)
    assert review.returncode == 0, review.stdout


def test_missing_hardening_is_found(unit, tmp_path):
    exposed = re.sub(r"(?m)^(NoNewPrivileges|PrivateUsers|CapabilityBoundingSet|SystemCallFilter)=.*\n", "", unit)
    assert security_review(exposed, tmp_path).returncode != 0


def test_the_unit_allows_each_system_call_of_the_node(unit, sample_run):
    assert not sample_run.system_calls - allowed_calls(unit)


def test_a_denied_system_call_is_found(unit, sample_run):
    assert sample_run.system_calls - allowed_calls(unit.replace("SystemCallFilter=~", "SystemCallFilter=~@sync "))


def analyze(*words: str | Path) -> subprocess.CompletedProcess:
    command = "systemd-analyze", "--no-pager", *words
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


def complaints(unit: str, program: Path, folder: Path) -> list[str]:
    """The exit code is of no use: it is 0 for an unknown key, and also covers the other units of this machine."""
    file = folder / "lockstead.service"
    file.write_text(unit.replace("\nExecStart=lockstead ", f"\nExecStart={program} "))
    return [line for line in analyze("verify", file).stdout.splitlines() if file.name in line]


def security_review(unit: str, folder: Path) -> subprocess.CompletedProcess:
    file = folder / "lockstead.service"
    file.write_text(unit)
    return analyze("security", "--offline=true", "--threshold=15", file)


def allowed_calls(unit: str) -> set[str]:
    allowed = re.findall(r"(?m)^SystemCallFilter=(?!~)(.*)", unit)
    denied = re.findall(r"(?m)^SystemCallFilter=~(.*)", unit)
    return calls_in(allowed) - calls_in(denied)


def calls_in(lines: list[str]) -> set[str]:
    """Each word is a system call, or a set such as @sync, which may hold further sets."""
    calls = set()
    for word in " ".join(lines).split():
        calls |= calls_in(members_of(word)) if word.startswith("@") else {word}
    return calls


@cache
def members_of(name: str) -> list[str]:
    listed = analyze("syscall-filter", name)
    assert listed.returncode == 0, listed.stdout
    return re.findall(r"(?m)^ +([^#\s].*)", listed.stdout)
