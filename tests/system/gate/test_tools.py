"""The tools of the tests: a missing one never passes in CI, and a broken download is never used."""

import os
import subprocess
import sys

import pytest

from tests.support import cache
from tests.support.product import ROOT

NEEDY_TEST = """
import pytest
from tests.support.tools import Debian

@pytest.mark.needs(Debian("no-such-program=its-package"))
def test_needy(): pass
"""


@pytest.mark.parametrize(("ci", "exit_code", "summary"), [("", 0, "1 skipped"), ("true", 1, "1 error")])
def test_a_missing_tool_skips_a_test_but_fails_it_in_ci(tmp_path, ci, exit_code, summary):
    (tmp_path / "test_needy.py").write_text(NEEDY_TEST)
    command = [sys.executable, "-m", "pytest", "-c", ".pytest.ini", "--rootdir", tmp_path, "--confcutdir", tmp_path]
    command += ["-p", "tests.conftest", tmp_path]
    ran = subprocess.run(command, cwd=ROOT, env=os.environ | {"CI": ci}, capture_output=True, text=True, check=False)
    assert ran.returncode == exit_code, ran.stdout + ran.stderr
    assert summary in ran.stdout
    assert "apt-get install its-package" in ran.stdout


def test_the_cache_keeps_only_what_is_complete_and_each_version_apart(tmp_path, monkeypatch):
    monkeypatch.setattr(cache, "CACHE", tmp_path / "empty")

    def break_off(folder):
        (folder / "half").touch()
        raise ConnectionError

    with pytest.raises(ConnectionError):
        cache.cached("tool", 1, break_off)
    filled = []
    first = cache.cached("tool", 1, filled.append)
    assert not (first / "half").exists()
    assert cache.cached("tool", 1, filled.append) == first
    second = cache.cached("tool", 2, filled.append)
    assert filled == [first, second]
    assert first != second
