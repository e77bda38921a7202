"""The jobs that APScheduler stored with the Python client of 0.7.0 still run.

A store has pickles, which name the client's classes by module, and their fields. APScheduler deletes a job that it can't
load. `scheduler.py`, beside the stores, says how they were recorded.
"""

import shutil
import sqlite3
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.commands import run
from tests.support.product import ROOT, under_test
from tests.support.tools import Pypi

pytestmark = pytest.mark.needs(Pypi("sqlalchemy==2.1.11", "apscheduler==3.11.4"))

STORES = ROOT / "tests/releases/72ba891f/job_stores"
RECORDED_CLUSTER_ID = "e9916f9a6cbc5beacbd9538b47985ecd"
KINDS = "function", "coroutine", "partial", "object", "method", "class_method"


@pytest.fixture
def cluster(program: Path, tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(1, program, tmp_path / "cluster") as cluster:
        yield cluster


def run_jobs(name: str, cluster: Cluster, folder: Path) -> Counter[str]:
    """Runs the jobs in a copy of a store, which must keep them all. Returns the work that they have done."""
    store = folder / name
    # A client that has been used refuses any other cluster. All IDs have the same length.
    recorded_id, new_id = RECORDED_CLUSTER_ID.encode(), cluster.nodes[0].cluster_id.encode()
    shutil.copyfile(STORES / name, store)
    with closing(sqlite3.connect(store, autocommit=True)) as database:
        jobs = dict(database.execute("SELECT id, job_state FROM apscheduler_jobs"))
        changed = [(state.replace(recorded_id, new_id), job) for job, state in jobs.items()]
        database.executemany("UPDATE apscheduler_jobs SET job_state = ? WHERE id = ?", changed)

        variables = {"LOCKSTEAD_ENDPOINTS": cluster.endpoints, "PYTHONPATH": under_test().clients / "python"}
        run("python3", "-B", STORES / "scheduler.py", "run", store, cwd=folder, env=variables)
        assert {job for (job,) in database.execute("SELECT id FROM apscheduler_jobs")} == set(jobs)
    return Counter((folder / "work.txt").read_text().splitlines())


def is_kept(cluster: Cluster, name: str) -> bool:
    return [holder["done"] for holder in cluster.ask(f"/v1/locks/get?name={name}")["holders"]] == [True]


def test_stored_jobs_with_every_kind_of_function_run(cluster, tmp_path):
    work = run_jobs("without_client.sqlite", cluster, tmp_path)
    of_kinds = ["function () {}", "coroutine", "function (1,) {}", "object", "method", "class method"]
    assert work == Counter([*of_kinds, *of_kinds, "function (1,) {'a': 2}"])
    for kind in KINDS:
        assert cluster.job(f"cron/{kind}")["last_success"]
        assert is_kept(cluster, f"keep/{kind}")
    assert cluster.job("jobs/function")["last_success"]


def test_stored_jobs_run_with_their_stored_clients(cluster, tmp_path):
    assert run_jobs("with_client.sqlite", cluster, tmp_path) == {"function () {}": 4}
    for kind in "new", "used", "async", "options":
        assert is_kept(cluster, f"keep/{kind}")
