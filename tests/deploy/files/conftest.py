"""One run of a real node on the sample configuration. The files of deploy/ are compared with what it did."""

import math
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.cluster import Certificates, Node
from tests.support.expect import eventually
from tests.support.jwts import Issuer, JwksServer
from tests.support.metrics import metrics_of
from tests.support.ports import LOOPBACK, free_port
from tests.support.product import under_test


@dataclass
class SampleRun:
    first_acquire: subprocess.CompletedProcess
    second_acquire: subprocess.CompletedProcess
    job: subprocess.CompletedProcess
    # A line for each series: its name and its labels.
    metrics: str
    exit_code: int
    system_calls: set[str]


@pytest.fixture(scope="session")
def sample_run(program: Path, tmp_path_factory: pytest.TempPathFactory) -> SampleRun:
    folder = tmp_path_factory.mktemp("sample")
    certificates = Certificates(program, folder / "certificates")
    sample = (under_test().tree / "deploy/lockstead.toml").read_text()
    # Without `join`, the node has nobody to ask before it creates the cluster.
    alone = re.sub(r"(?m)^join = .*\n", "", sample)
    (folder / "node.toml").write_text(alone.replace("/etc/lockstead/tls", str(certificates.of_nodes)))
    trace = folder / "trace"
    port = free_port()
    issuer = Issuer(folder, jwks=f"https://{LOOPBACK}:{port}/jwks", ca_file=certificates.ca)
    jwks_server = JwksServer(issuer.jwks_file, port, certificates)

    node = Node(1, program, folder)
    node.options = ["--config", folder / "node.toml", "--existing-cluster-file", folder / "state/existing-cluster"]
    node.options += issuer.options
    node.variables = {"NOTIFY_SOCKET": str(folder / "notify"), "LOCKSTEAD_LOCK_METRICS": "deploy"}
    node.under = ["strace", "-D", "-f", "-qq", "-o", trace]
    node.start()
    # Not before the start: the sample must turn TLS on, and not an option.
    node.certificates = certificates

    def call(command: str, *words: str) -> subprocess.CompletedProcess:
        options = "--endpoints", f"https://{node.address}", "--ca", certificates.ca, "--cert", certificates.admin
        line = program, command, *options, "--timeout=60s", *words
        return subprocess.run(line, capture_output=True, text=True, timeout=120, check=False)

    def series() -> str:
        return "\n".join(metrics_of(node))

    try:
        node.until_ready()
        eventually("the node says that it is ready", lambda: re.search("(?m)^ready: ", node.log.read_text()))
        first_acquire = call("acquire", "deploy", "--ttl=10m")
        # A refusal, so that its metric is there.
        second_acquire = call("acquire", "deploy")
        job = call("exec", "job", "--schedule", "@daily", "--zone", "UTC", "--", "true")
        eventually(f"a metric of the job {job}", lambda: "lockstead_job_overdue" in series(), within=60)
        age = f'lockstead_issuer_keys_age_seconds{{issuer="{issuer.name}"}}'
        eventually("the node loads the signing keys", lambda: math.isfinite(metrics_of(node)[age]), within=60)
        metrics = series()
        node.process.terminate()
        exit_code = node.process.wait(60)
    finally:
        node.kill()
        jwks_server.close()
    system_calls = set(re.findall(r"(?m)^\d+ +(\w+)\(", trace.read_text()))
    assert len(system_calls) >= 40, "too few system calls to mean anything: is the trace understood?"
    return SampleRun(first_acquire, second_acquire, job, metrics, exit_code, system_calls)
