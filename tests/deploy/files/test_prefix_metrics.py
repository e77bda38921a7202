"""The metrics of --lock-metrics from three real nodes: in Prometheus, in the example alerts and in the dashboard's row."""

import json
import math
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

import pytest

from tests.support.cluster import Cluster, Waiter
from tests.support.expect import PATIENCE, eventually
from tests.support.metrics import metrics_of
from tests.support.ports import LOOPBACK, free_port
from tests.support.product import under_test
from tests.support.tools import PROMETHEUS

pytestmark = pytest.mark.full

DEPLOY = under_test().tree / "deploy"
# The second has what is special in the text format, in PromQL's strings and in regular expressions.
BUSY = "orders/", 'it\'s "odd"\n\\n.+|(ü}/'
QUIET = "deploy/"
TOO_LONG, LOST = "LocksteadLockHeldTooLong", "LocksteadLocksLost"
THREADS, TURNS = 300, 3
# Prints the sum of the callers' waits.
CALLERS = f"""
import time
from concurrent.futures import ThreadPoolExecutor
import lockstead

client = lockstead.Client()

def wait_and_work(_):
    begun = time.monotonic()
    with client.lock("orders/hot", wait=300):
        waited = time.monotonic() - begun
        time.sleep(0.01)
    return waited

with ThreadPoolExecutor({THREADS}) as pool:
    print(sum(pool.map(wait_and_work, range({THREADS * TURNS}))))
"""


class Prometheus:
    def __init__(self) -> None:
        self.address = f"{LOOPBACK}:{free_port()}"

    def ask(self, path: str, parameters: dict[str, str] | None = None) -> dict:
        url = f"http://{self.address}/api/v1/{path}?{urlencode(parameters or {})}"
        with build_opener(ProxyHandler({})).open(url, timeout=PATIENCE) as response:
            return json.load(response)["data"]

    def values(self, query: str) -> list[float]:
        return [float(series["value"][1]) for series in self.ask("query", {"query": query})["result"]]

    def has_scraped(self, node_count: int) -> bool:
        try:
            return self.values("sum(up)") == [node_count]
        except OSError:
            return False

    def firing(self) -> dict[tuple[str, str, str | None], dict]:
        """The alerts by their name, `prefix` and `why`."""
        alerts = [alert for alert in self.ask("alerts")["alerts"] if alert["state"] == "firing"]
        return {tuple(map(alert["labels"].get, ("alertname", "prefix", "why"))): alert for alert in alerts}

    def until_firing(self, expected: set[tuple[str, str, str | None]]) -> dict:
        eventually(f"these fire: {expected}", lambda: self.firing().keys() >= expected, PATIENCE)
        firing = self.firing()
        assert firing.keys() == expected
        return firing

    def until_rules_are_evaluated(self) -> None:
        """Waits for an evaluation that begins after this call. The first one to end may have begun earlier."""

        def last_evaluation() -> str:
            [group] = self.ask("rules")["groups"]
            return group["lastEvaluation"]

        for _ in range(2):
            last = last_evaluation()
            eventually("the rules are evaluated", lambda last=last: last_evaluation() != last, PATIENCE)


@contextmanager
def scraping(cluster: Cluster, folder: Path) -> Iterator[Prometheus]:
    """Prometheus with the example alerts, in which a hold is too long after 2 s."""
    alerts = (DEPLOY / "prometheus/prefix-alerts.yml").read_text()
    assert "> 3600" in alerts
    (folder / "alerts.yml").write_text(alerts.replace("> 3600", "> 2"))
    nodes = {"targets": [node.address for node in cluster.nodes], "labels": {"cluster": "main"}}
    settings = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yml"],
        "scrape_configs": [{"job_name": "lockstead", "static_configs": [nodes]}],
    }
    (folder / "prometheus.yml").write_text(json.dumps(settings))
    prometheus = Prometheus()
    options = f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/metrics"
    with subprocess.Popen(["prometheus", *options, f"--web.listen-address={prometheus.address}"]) as process:
        try:
            eventually("all nodes are scraped", lambda: prometheus.has_scraped(len(cluster.nodes)), PATIENCE)
            yield prometheus
        finally:
            process.kill()


@pytest.fixture
def cluster(program: Path, tmp_path: Path) -> Iterator[Cluster]:
    options = ["--lock-metrics", ",".join([*BUSY, QUIET])]
    with Cluster(3, program, tmp_path / "cluster", options=options) as started:
        yield started


@pytest.fixture
def prometheus(cluster: Cluster, tmp_path: Path) -> Iterator[Prometheus]:
    with scraping(cluster, tmp_path) as started:
        yield started


def let_a_lock_expire(cluster: Cluster, prefix: str) -> None:
    cluster.hold(f"{prefix}expires", ttl_ms=1_000)
    cluster.until_free(f"{prefix}expires")


def break_a_lock(cluster: Cluster, prefix: str) -> None:
    held = cluster.hold(f"{prefix}broken")
    cluster.break_lock(held["name"], held["fence"], holder_is_dead=True)


def as_grafana_sends(query: str, prefix: str) -> str:
    """Grafana inserts the format `raw` unchanged, and a string in backticks needs no escapes in PromQL.

    Its other formats won't do: none of them escapes all of quotes, backslashes and line breaks.
    """
    return query.replace("$cluster", "main").replace("$__rate_interval", "5m").replace("${prefix:raw}", prefix)


def dashboard() -> dict:
    return json.loads((DEPLOY / "grafana/lockstead.json").read_text())


@pytest.mark.needs(PROMETHEUS)
def test_both_alerts_fire_and_outlast_a_failover(cluster, prometheus):
    for prefix in BUSY:
        cluster.hold(f"{prefix}stuck")
        let_a_lock_expire(cluster, prefix)
    expected = {(name, prefix, why) for prefix in BUSY for name, why in [(TOO_LONG, None), (LOST, "expired")]}
    before = prometheus.until_firing(expected)

    # A lone node can't lead, so the gap lasts until the rules have seen it.
    leader = cluster.leader()
    follower = next(node for node in cluster.nodes if node is not leader)
    follower.kill()
    leader.kill()
    eventually("the gauge is absent", lambda: not prometheus.values("lockstead_prefix_longest_hold_seconds"), PATIENCE)
    prometheus.until_rules_are_evaluated()
    in_the_gap = prometheus.firing()
    assert in_the_gap.keys() == expected

    follower.start()
    for prefix in BUSY:
        break_a_lock(cluster, prefix)
    after = prometheus.until_firing(expected | {(LOST, prefix, "broken") for prefix in BUSY})
    assert all(after[alert]["activeAt"] == before[alert]["activeAt"] for alert in expected)

    def age(firing: dict) -> float:
        return float(firing[TOO_LONG, BUSY[0], None]["value"])

    eventually("the alert shows the new leader's gauge", lambda: age(prometheus.firing()) > age(in_the_gap), PATIENCE)
    [new_age] = prometheus.values(f'lockstead_prefix_longest_hold_seconds{{prefix="{BUSY[0]}"}}')
    assert new_age > age(in_the_gap), "the hold's age began again"


@pytest.mark.needs(PROMETHEUS)
def test_the_dashboard_offers_each_prefix_and_each_query_shows_only_the_chosen_one(cluster, prometheus):
    [variable] = [each for each in dashboard()["templating"]["list"] if each["name"] == "prefix"]
    series, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
    assert set(prometheus.ask(f"label/{label}/values", {"match[]": as_grafana_sends(series, "")})) == {*BUSY, QUIET}

    for prefix in BUSY:
        name = f"{prefix}hot"
        first = cluster.hold(name)
        assert "token" not in cluster.ask("/v1/locks/acquire", {"name": name})
        waiters = [Waiter(cluster, name, ttl_ms=600_000) for _ in range(2)]
        cluster.until_waiting(name, len(waiters))
        let_a_lock_expire(cluster, prefix)
        break_a_lock(cluster, prefix)
        cluster.release(first)

    def shows_activity(query: str) -> bool:
        values = prometheus.values(query)
        return bool(values) and all(0 < value < math.inf for value in values)

    [row] = [panel for panel in dashboard()["panels"] if panel["type"] == "row"]
    queries = [target["expr"] for panel in row["panels"] for target in panel["targets"]]
    for query in queries:
        for prefix in BUSY:
            sent = as_grafana_sends(query, prefix)
            eventually(f"values above 0 from {sent}", lambda sent=sent: shows_activity(sent))
        # A mean of nothing is NaN.
        quiet = prometheus.values(as_grafana_sends(query, QUIET))
        assert quiet, query
        assert not any(value > 0 for value in quiet), query

    names = prometheus.ask("label/__name__/values")
    # The buckets are too wide for quantiles.
    expected = {name for name in names if name.startswith("lockstead_prefix_") and not name.endswith("_bucket")}
    assert set(re.findall(r"lockstead_\w+", " ".join(queries))) == expected


def test_the_waits_add_up_to_what_300_python_threads_measure(cluster):
    """Most of the threads queue inside the client, where no node sees them."""
    variables = {"LOCKSTEAD_ENDPOINTS": cluster.endpoints, "PYTHONPATH": str(under_test().clients / "python")}
    measured = float(subprocess.check_output([sys.executable, "-B", "-c", CALLERS], env=variables, timeout=400))

    def total(part: str) -> float:
        series = f'lockstead_prefix_wait_seconds_{part}{{prefix="orders/"}}'
        return sum(metrics_of(node)[series] for node in cluster.nodes)

    print(f"the callers waited {measured:.1f} s, and the nodes counted {total('sum'):.1f} s in {total('count')} waits")
    assert total("sum") == pytest.approx(measured, rel=0.05)
