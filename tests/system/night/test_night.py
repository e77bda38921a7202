"""Fifty scheduled jobs on three hosts for twenty periods, through a rolling restart of the nodes.

Some jobs are in trouble. `job list`, `history` and Prometheus with the project's alerts must each name exactly those.
It takes eight minutes, because the alert waits for five.
"""

import json
import os
import subprocess
import time
from collections import defaultdict
from contextlib import ExitStack
from urllib.request import ProxyHandler, build_opener

import pytest

from tests.support.cluster import Cluster
from tests.support.expect import eventually
from tests.support.ports import LOOPBACK, free_port
from tests.support.product import under_test
from tests.support.tools import PROMETHEUS

pytestmark = [pytest.mark.full, pytest.mark.needs(PROMETHEUS)]

PERIOD_S, PERIODS = 20, 20
EVERY_PERIOD = f"*/{PERIOD_S} * * * * *"
HOSTS = {"a": "UTC", "b": "UTC", "c": "Asia/Tokyo"}
FAILING = {f"jobs/failing-{number}" for number in range(3)}
HEALTHY = {f"jobs/fine-{number}" for number in range(42)} | {"jobs/utc-hours"}
OVERDUE = FAILING | {"jobs/hangs", "jobs/times-out", "jobs/never-starts"}
# The options and the command of each job.
JOBS = {
    **{name: ["--", "true"] for name in HEALTHY | {"jobs/paused", "jobs/never-starts"}},
    **{name: ["--retries=1", "--", "sh", "-c", "exit 3"] for name in FAILING},
    "jobs/hangs": ["--", "sleep", "3600"],
    "jobs/times-out": ["--max-time=2s", "--", "sleep", "3600"],
}


class Night:
    def __init__(self, binary, folder, stack):
        self.binary, self.folder, self.stack = binary, folder, stack
        self.cluster = Cluster(3, binary, folder / "nodes")
        stack.callback(self.cluster.end)
        self.environment = {"PATH": os.environ["PATH"], "LOCKSTEAD_ENDPOINTS": self.cluster.endpoints}
        self.prometheus = f"{LOOPBACK}:{free_port()}"
        # The beginnings of the periods in which every job was due.
        self.periods = []

    def start(self, command, log, **more):
        with (self.folder / log).open("ab") as output:
            process = subprocess.Popen(command, env=self.environment | more, stdout=output, stderr=output)
        self.stack.callback(process.wait)
        self.stack.callback(process.terminate)
        return process

    def output(self, *arguments):
        return subprocess.run([self.binary, *arguments], env=self.environment, capture_output=True, check=False).stdout

    def start_prometheus(self):
        nodes = {"targets": [node.address for node in self.cluster.nodes], "labels": {"cluster": "main"}}
        settings = {
            "global": {"scrape_interval": "5s", "evaluation_interval": "5s"},
            "rule_files": [str(under_test().tree / "deploy/prometheus/alerts.yml")],
            "scrape_configs": [{"job_name": "lockstead", "static_configs": [nodes]}],
        }
        (self.folder / "prometheus.yml").write_text(json.dumps(settings))
        options = [f"--config.file={self.folder}/prometheus.yml", f"--storage.tsdb.path={self.folder}/metrics"]
        self.start(["prometheus", *options, f"--web.listen-address={self.prometheus}"], "prometheus.log")

    def start_hosts(self):
        """The host in Tokyo comes last. Only `utc-hours` has other periods there, and it is refused that job.

        A job may change its zone until it has a result, so each host waits for one.
        """
        hour = time.gmtime().tm_hour
        schedules = {"jobs/utc-hours": f"*/{PERIOD_S} * {hour},{(hour + 1) % 24} * * *", "jobs/never-starts": "@yearly"}
        for host, zone in HOSTS.items():
            for name, rest in JOBS.items():
                schedule = schedules.get(name, EVERY_PERIOD)
                command = [self.binary, "exec", name, f"--schedule={schedule}", "--repeat", "--quiet", *rest]
                if name != "jobs/never-starts":
                    self.start(command, f"{host}.log", TZ=zone)
            eventually("the jobs are declared", lambda: len(self.jobs()) == len(JOBS) - 1, within=60)
            eventually("the job has succeeded", lambda: self.job("jobs/utc-hours")["last_success"], within=60)
        self.cluster.ask("/v1/jobs/declare", {"name": "jobs/never-starts", "schedule": EVERY_PERIOD})

    def job(self, name):
        return self.cluster.ask(f"/v1/jobs/get?name={name}")

    def jobs(self, *options):
        return json.loads(self.output("job", "list", "--json", *options))["jobs"]

    def alerts(self):
        with build_opener(ProxyHandler({})).open(f"http://{self.prometheus}/api/v1/alerts") as response:
            alerts = [alert["labels"] for alert in json.load(response)["data"]["alerts"] if alert["state"] == "firing"]
        return {labels.get("name", labels["alertname"]) for labels in alerts}

    def run(self):
        self.start_hosts()
        first = (int(time.time()) // PERIOD_S + 1) * PERIOD_S
        times = [time.gmtime(first + number * PERIOD_S) for number in range(PERIODS)]
        self.periods = [time.strftime("%Y-%m-%dT%H:%M:%S.000Z", begins) for begins in times]
        time.sleep(first + 2.5 * PERIOD_S - time.time())
        self.output("job", "pause", "jobs/paused", "--reason=the database is being moved")
        for node in self.cluster.nodes:
            node.terminate()
            node.start()
            self.cluster.until_ready()
            time.sleep(PERIOD_S / 2)
        time.sleep(first + (PERIODS - 0.1) * PERIOD_S - time.time())

    def history(self, node):
        command = ["history", "--prefix=jobs/", "--since=1h", "--json", f"--endpoints={node.url}"]
        return json.loads(self.output(*command))["holds"]


@pytest.fixture(scope="module")
def night(program, tmp_path_factory):
    """Its last period is nearly over. The nodes, the hosts and Prometheus still run."""
    with ExitStack() as stack:
        night = Night(program, tmp_path_factory.mktemp("night"), stack)
        night.start_prometheus()
        night.run()
        yield night


def test_exactly_the_jobs_in_trouble_are_overdue(night):
    assert {job["name"] for job in night.jobs("--overdue")} == OVERDUE


def test_a_pause_outlasts_the_restarts(night):
    assert {job["name"] for job in night.jobs() if job["paused"]} == {"jobs/paused"}


def test_each_node_knows_one_success_in_each_period_of_the_healthy_jobs(night):
    for node in night.cluster.nodes:
        periods = defaultdict(list)
        for hold in night.history(node):
            if hold["result"] == "done":
                periods[hold["name"]].append(hold["period"])
        once_in_each = {name for name, done in periods.items() if all(done.count(due) == 1 for due in night.periods)}
        assert once_in_each == HEALTHY, f"at node {node.id}"


def test_each_node_knows_how_the_other_runs_failed(night):
    expected = {name: {("failed", 3)} for name in FAILING} | {"jobs/times-out": {("timed_out", None)}}
    for node in night.cluster.nodes:
        failures = defaultdict(set)
        for hold in night.history(node):
            if hold["result"] != "done":
                failures[hold["name"]].add((hold["result"], hold["exit_code"]))
        assert failures == expected, f"at node {node.id}"


def test_alerts_fire_for_exactly_the_overdue_jobs(night):
    eventually("the alerts fire", lambda: night.alerts() >= OVERDUE, within=120)
    assert night.alerts() == OVERDUE


def test_only_the_host_in_another_time_zone_is_told_so(night):
    assert [host for host in HOSTS if "time zone UTC" in (night.folder / f"{host}.log").read_text()] == ["c"]
