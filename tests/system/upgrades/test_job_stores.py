"""The jobs that APScheduler stored with the Python clients of earlier releases still run.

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

# Each release with stores, and the cluster that its used client knows.
CLUSTER_IDS = {"72ba891f": "e9916f9a6cbc5beacbd9538b47985ecd", "63f80133": "ea09e6c391c235d75d51c8b2287cb2da"}
KINDS = "function", "coroutine", "partial", "object", "method", "class_method"


@pytest.fixture
def cluster(program: Path, tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(1, program, tmp_path / "cluster") as cluster:
        yield cluster


def run_jobs(release: str, name: str, cluster: Cluster, folder: Path) -> Counter[str]:
    """Runs the jobs in a copy of a store, which must keep them all. Returns the work that they have done."""
    stores = ROOT / "tests/releases" / release / "job_stores"
    store = folder / name
    # A client that has been used refuses any other cluster. All IDs have the same length.
    recorded_id, new_id = CLUSTER_IDS[release].encode(), cluster.nodes[0].cluster_id.encode()
    shutil.copyfile(stores / name, store)
    with closing(sqlite3.connect(store, autocommit=True)) as database:
        jobs = dict(database.execute("SELECT id, job_state FROM apscheduler_jobs"))
        changed = [(state.replace(recorded_id, new_id), job) for job, state in jobs.items()]
        database.executemany("UPDATE apscheduler_jobs SET job_state = ? WHERE id = ?", changed)

        variables = {"LOCKSTEAD_ENDPOINTS": cluster.endpoints, "PYTHONPATH": under_test().clients / "python"}
        run("python3", "-B", stores / "scheduler.py", "run", store, cwd=folder, env=variables)
        assert {job for (job,) in database.execute("SELECT id FROM apscheduler_jobs")} == set(jobs)
    return Counter((folder / "work.txt").read_text().splitlines())


def is_kept(cluster: Cluster, name: str) -> bool:
    return [holder["done"] for holder in cluster.ask(f"/v1/locks/get?name={name}")["holders"]] == [True]


@pytest.mark.parametrize("release", CLUSTER_IDS)
def test_stored_jobs_with_every_kind_of_function_run(release, cluster, tmp_path):
    work = run_jobs(release, "without_client.sqlite", cluster, tmp_path)
    of_kinds = ["function () {}", "coroutine", "function (1,) {}", "object", "method", "class method"]
    assert work == Counter([*of_kinds, *of_kinds, "function (1,) {'a': 2}"])
    for kind in KINDS:
        assert cluster.job(f"cron/{kind}")["last_success"]
        assert is_kept(cluster, f"keep/{kind}")
    assert cluster.job("jobs/function")["last_success"]


@pytest.mark.parametrize("release", CLUSTER_IDS)
def test_stored_jobs_run_with_their_stored_clients(release, cluster, tmp_path):
    assert run_jobs(release, "with_client.sqlite", cluster, tmp_path) == {"function () {}": 4}
    for kind in "new", "used", "async", "options":
        assert is_kept(cluster, f"keep/{kind}")


def test_stored_jobs_without_a_lock_name_keep_their_default_names(cluster, tmp_path):
    """Under another name, a job would run both on an upgraded host and on one that is not."""
    work = run_jobs("63f80133", "without_lock_name.sqlite", cluster, tmp_path)
    assert work == Counter(["function () {}", "coroutine", "method", "class method", "cleanup"])
    for name in "function", "coroutine", "method", "class_method", "cleanup":
        assert is_kept(cluster, f"jobs/{name}")
