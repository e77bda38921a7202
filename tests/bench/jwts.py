"""Compares the throughput of JWTs with that of API keys, over TLS.

One cluster of three nodes gets both in turn, at its leader. `lockstead bench` uses one JWT or API key for all its
clients. The Go program `callers` gives each of its many clients another one. A ratio is the median of the rounds' ratios.
The JWTs are signed with RS256, and have the claims of a Kubernetes pod's token. It needs Linux and Go 1.27.
"""

import argparse
import hashlib
import json
import secrets
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median

from tests.bench.common import OVERTIME_SECONDS_MAX, bench_rate, output, positive, usage_of
from tests.bench.peers.crowd import build
from tests.support.cluster import Cluster, Node
from tests.support.jwts import Issuer

CLIENTS = 64
# The start of many clients with TLS could cause an election.
STEADY = "--election-ms=1500"
DAY_S = 86_400

# A turn takes the leader and a file with a JWT or API key on each line. It returns the locks per second, and the
# leader's CPU time for each in microseconds.
type Turn = Callable[[Node, Path], tuple[float, float]]


def new_api_key(leader: Node, name: str) -> str:
    secret = f"lsk_{secrets.token_hex(32)}"
    sha256 = hashlib.sha256(secret.encode()).hexdigest()
    leader.ok("/v1/admin/keys/new", {"key": name, "sha256": sha256, "allow": ["acquire:*"]})
    return secret


def new_jwt(leader: Node, issuer: Issuer, namespace: str) -> str:
    leader.certificates.new_key(leader.url, issuer.key_name(namespace), "acquire:*", "--no-secret")
    objects = {
        kind: {"name": f"{namespace}-{kind}", "uid": str(uuid.uuid4())} for kind in ("node", "pod", "serviceaccount")
    }
    claims = {"sub": f"system:serviceaccount:{namespace}:default", "jti": str(uuid.uuid4())}
    claims |= {"kubernetes.io": {"namespace": namespace, **objects}, issuer.settings["claim"]: None}
    return issuer.jwt(namespace, DAY_S, **claims)


def write_credentials(leader: Node, issuer: Issuer, count: int, folder: Path) -> dict[str, Path]:
    """Makes this many API keys and JWTs, each for a key of its own. Returns the file of each kind."""
    folder.mkdir()
    names = [f"{folder.name}-{number}" for number in range(count)]
    makers = {"API keys": partial(new_api_key, leader), "JWTs": partial(new_jwt, leader, issuer)}
    with ThreadPoolExecutor(4) as pool:
        for kind, make in makers.items():
            (folder / kind).write_text("\n".join(pool.map(make, names)))
    return {kind: folder / kind for kind in makers}


def turn_of_bench(options: argparse.Namespace, leader: Node, file: Path) -> tuple[float, float]:
    tls = "--ca", leader.certificates.ca, "--key-file", file
    before = usage_of(leader.process.pid).cpu_seconds
    rate = bench_rate(options.program, leader.url, *tls, clients=CLIENTS, seconds=options.seconds)
    return rate, 1e6 * (usage_of(leader.process.pid).cpu_seconds - before) / (rate * options.seconds)


def turn_of_callers(options: argparse.Namespace, callers: Path, leader: Node, file: Path) -> tuple[float, float]:
    words = [f"--callers={options.callers}", f"--seconds={options.seconds}", f"--keys={file}"]
    words += [f"--leader-pid={leader.process.pid}", "lockstead", "acquire", leader.url]
    trust = {"LOCKSTEAD_CA": str(leader.certificates.ca)}
    measured = json.loads(output(callers, *words, seconds_max=options.seconds + OVERTIME_SECONDS_MAX, variables=trust))
    return measured["per_second"], measured["leader_cpu_us"]


def compare(title: str, turn: Turn, cluster: Cluster, files: dict[str, Path], rounds: int) -> None:
    rates: dict[str, list[float]] = {kind: [] for kind in files}
    cpu_us: dict[str, list[float]] = {kind: [] for kind in files}
    # The first round only warms up, and each begins with the other kind.
    for number in range(1 + rounds):
        for kind in sorted(files, reverse=number % 2 == 1):
            rate, cpu = turn(cluster.leader(), files[kind])
            if number > 0:
                rates[kind].append(rate)
                cpu_us[kind].append(cpu)
    for kind in files:
        print(
            f"{title}, {kind}: {median(rates[kind]):,.0f} per second, leader's CPU {median(cpu_us[kind]):.0f} µs each"
        )
    ratios = [jwts / keys for jwts, keys in zip(rates["JWTs"], rates["API keys"], strict=True)]
    print(f"{title}: JWTs reach {median(ratios):.3f} of the rate ({min(ratios):.2f} to {max(ratios):.2f})", flush=True)


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--callers", type=positive, default=1_000, metavar="N", help="each with its own key [default: %(default)s]")
    add("--rounds", type=positive, default=20, metavar="N", help="of each comparison [default: %(default)s]")
    add("--seconds", type=positive, default=2, metavar="N", help="of a turn [default: %(default)s]")


def run(options: argparse.Namespace, work: Path) -> None:
    callers = build(work, None, "callers")
    issuer = Issuer(work / "issuer", claim="/kubernetes.io/namespace")
    with Cluster(3, options.program, work / "cluster", speaks_tls=True, options=[STEADY, *issuer.options]) as cluster:
        one = write_credentials(cluster.leader(), issuer, 1, work / "one")
        many = write_credentials(cluster.leader(), issuer, options.callers, work / "many")
        compare(f"{CLIENTS} clients with one key", partial(turn_of_bench, options), cluster, one, options.rounds)
        title = f"{options.callers:,} callers with a key each"
        compare(title, partial(turn_of_callers, options, callers), cluster, many, options.rounds)
