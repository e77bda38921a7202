"""The pytest plugin, with the fixture `lockstead_endpoints`.

pytest imports this module in every run. So it stands outside the package and doesn't import it: that would load `ssl`
and `asyncio` before a conftest.py can patch them for gevent.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sysconfig
import tempfile
from collections.abc import Iterator

import pytest

__all__ = ["lockstead_endpoints"]


@pytest.fixture
def lockstead_endpoints(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """Starts a new Lockstead cluster for this test, and gives its address. It also sets LOCKSTEAD_ENDPOINTS."""
    # A virtual environment that is not activated may have the program, too.
    if not shutil.which("lockstead"):
        monkeypatch.setenv("PATH", sysconfig.get_path("scripts"), prepend=os.pathsep)
    with tempfile.TemporaryFile() as messages, _start(messages.fileno()) as dev:
        try:
            assert dev.stdout
            line = dev.stdout.readline()
            if not line:
                code = dev.wait()
                messages.seek(0)
                said = messages.read().decode(errors="replace")
                pytest.fail(f"`lockstead dev` exited with code {code} before it was ready:\n{said}", pytrace=False)
            endpoints: str = json.loads(line)["endpoints"]
            monkeypatch.setenv("LOCKSTEAD_ENDPOINTS", endpoints)
            # These belong to another cluster.
            for name in "LOCKSTEAD_KEY", "LOCKSTEAD_KEY_FILE", "LOCKSTEAD_CA", "LOCKSTEAD_CERT":
                monkeypatch.delenv(name, raising=False)
            yield endpoints
        finally:
            dev.terminate()


def _start(stderr: int) -> subprocess.Popen[bytes]:
    program = shutil.which("lockstead")
    if not program:
        pytest.fail("the program `lockstead` is not on the PATH: the wheel lockstead-bin has it", pytrace=False)
    return subprocess.Popen(
        [program, "dev", "--nodes", "1", "--port", "0", "--json", "--exit-with-parent"],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=stderr,
        # If pytest's process group is killed, dev must live long enough to delete its data.
        start_new_session=True,
    )
