"""A cache outside the clone, for tools and the last release. It may be deleted whenever no test runs."""

import fcntl
import hashlib
import os
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").absolute() / "lockstead-tests"


def cached(name: str, version: object, fill: Callable[[Path], object]) -> Path:
    """The folder for this version of something. If it is missing or incomplete, `fill` gets it empty first."""
    digest = hashlib.sha256(repr(version).encode()).hexdigest()[:12]
    folder = CACHE / f"{re.sub(r'[^A-Za-z0-9.]+', '-', name)}-{digest}"
    # It is filled in place, because environments of Python and conda can't be moved.
    complete = folder / ".complete"
    with exclusively(folder.name):
        if not complete.exists():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            fill(folder)
            complete.touch()
    return folder


@contextmanager
def exclusively(name: str) -> Iterator[None]:
    """Makes suites that run side by side take turns."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
