"""Checks that the last release and this version exclude each other on a file lock, and share its queue and last holder."""

import json
import subprocess
from itertools import product

import pytest

from tests.support.expect import PATIENCE, eventually, require
from tests.support.product import LAST_RELEASE

pytestmark = pytest.mark.needs(LAST_RELEASE)

# Only one job at a time can create the directory.
JOB = 'mkdir inside || exit; echo "$0 $LOCKSTEAD_FENCE" >>log; sleep 0.02; rmdir inside'


@pytest.fixture
def old():
    """A binary, to which a test may add options of exec."""
    return [LAST_RELEASE.program]


@pytest.fixture
def new(program):
    return [program]


@pytest.fixture
def folder(tmp_path):
    return tmp_path


def test_the_two_versions_exclude_each_other(old, new, folder):
    for holder, other in [(old, new), (new, old), (old, [*new, "--file"]), ([*new, "--file"], old)]:
        ran = start(folder, holder, "env", "-u", "LOCKSTEAD_EXEC", *exec_words(other), "true")
        require(ran.wait(PATIENCE) == 75, f"{other} was not refused under {holder}")


def test_waiters_of_both_versions_share_one_queue(old, new, folder):
    holder = start(folder, old, "sh", "-c", "echo; read line", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    holder.stdout.readline()
    jobs = []
    for place, program in enumerate([old, new, new, old, old, new], 1):
        jobs.append(start(folder, [*program, "--wait=1m"], "sh", "-c", JOB, str(place)))
        eventually("the waiter is in the queue", lambda place=place: tickets(folder) == place)
    holder.communicate(b"\n", PATIENCE)
    require([job.wait(PATIENCE) for job in jobs] == [0] * len(jobs), "two jobs ran at once")
    labels, fences = zip(*map(str.split, (folder / "log").read_text().splitlines()), strict=True)
    require(list(labels) == list("123456"), f"the order was {labels}")
    require(list(fences) == sorted(set(fences), key=int), f"the fences did not rise: {fences}")


def test_each_version_shows_the_other_as_the_last_holder(old, new, folder):
    last_fence = 0
    for hold, (holder, reader) in product((hold_and_release, hold_to_the_end), ((old, new), (new, old))):
        hold(folder, holder)
        get = [*reader, "get", "a", "--json"]
        shown = subprocess.run(get, env=environment(folder), stdout=subprocess.PIPE, check=False).stdout
        fence = json.loads(shown).get("last_holder", {}).get("fence", 0)
        require(fence > last_fence, f"after {holder}, {reader} printed {shown}")
        last_fence = fence


def hold_to_the_end(folder, program):
    require(start(folder, program, "true").wait(PATIENCE) == 0, f"{program} was refused a free lock")


def hold_and_release(folder, program):
    """exec releases a file lock before a retry. Otherwise the lock ends with its processes."""
    streams = {"stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
    with start(folder, [*program, "--retries=9"], "sh", "-c", "echo; exit 1", **streams) as job:
        job.stdout.readline()
        eventually("the lock is released", lambda: not (folder / "a.lock.meta.json").exists())
        job.terminate()


def tickets(folder):
    return sum(ticket.stat().st_size > 0 for ticket in folder.glob(".a.lock.queue/*"))


def exec_words(program):
    binary, *options = program
    return [binary, "exec", "--quiet", *options, "a.lock" if "--file" in options else "a", "--"]


def environment(folder):
    return {"PATH": "/usr/bin:/bin", "LOCKSTEAD_ENDPOINTS": f"file://{folder}"}


def start(folder, program, *command, **streams):
    return subprocess.Popen([*exec_words(program), *command], cwd=folder, env=environment(folder), **streams)
