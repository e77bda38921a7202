"""Compares the cost of each language's library with that of its Redis and ZooKeeper libraries, in about 20 minutes.

    python3 -m tests.bench libraries                             all languages
    python3 -m tests.bench libraries --control                   in turn with the clients of the last release
    python3 -m tests.bench libraries --languages go,ruby --rounds 1 --locks 500

Lockstead and ZooKeeper have three nodes each, which sync to the disk. Redis is one server that doesn't. ZooKeeper's
and Redis's libraries connect to the leader, also at Lockstead's Redis port. Libraries poll at their default intervals.

A language's libraries first warm up. Then in each round they take turns:

- One caller takes and releases a free lock, again and again. The CPU time is that of its whole process.
- One process waits for a lock that another holds. A hand-over is the time from telling the holder to release it, until
  the waiter reports that it has the lock.

At last all libraries that renew in the background hold their locks at the same time, once, with a TTL of 30 s.
ZooKeeper's libraries renew only their session, so they are left out. The run fails if a lock is lost.

Two rows have no lock library: on node-zookeeper-client the worker follows ZooKeeper's lock recipe, and on redis-rb it
sends the commands of Redlock. The run needs Linux and cargo, and names any Debian package that is missing. It fetches
the other libraries into the tests' cache.
"""

import argparse
import random
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from tempfile import mkdtemp
from typing import NamedTuple

from tests.bench.common import RunError, positive
from tests.bench.libraries import report
from tests.bench.libraries.languages import LANGUAGES, Language
from tests.bench.libraries.report import Figures, Row
from tests.bench.libraries.worker import Program, Worker, started
from tests.bench.peers import clusters
from tests.bench.peers.warm_up import JAVA_SECONDS_MIN
from tests.support.cluster import Cluster
from tests.support.ports import LOOPBACK
from tests.support.product import LAST_RELEASE, ROOT
from tests.support.real_redis import REDIS_TOOLS, real_redis
from tests.support.tools import JAVA, Debian, variables_for

ZOOKEEPER = Debian(f"{clusters.ZOOKEEPER_JAR}=libzookeeper-java")
TURN_SECONDS = 0.4
CYCLES_PER_COMMAND = 100
CONTENDED_WARM_UP_CYCLES = 200
HAND_OVERS_PER_TURN = 4
# A waiter has sent its request by then.
QUEUEING_SECONDS = 0.02
# The longest time between two tries of a Redis library.
POLL_SECONDS_MAX = 0.3


class Target(NamedTuple):
    """A system, and the variables that lead a worker to it."""

    system: str
    variables: dict[str, str]


class Contestant(NamedTuple):
    """A row's processes. The caller is measured, and the rival holds the lock that it waits for."""

    system: str
    lock: str
    caller: Worker
    rival: Worker
    figures: Figures


def language_names(text: str) -> list[str]:
    if unknown := set(text.split(",")) - set(LANGUAGES):
        raise argparse.ArgumentTypeError(f"no such language: {', '.join(sorted(unknown))}")
    return [name for name in LANGUAGES if name in text.split(",")]


def checkout(text: str) -> Path:
    if not Path(text, "crates/clients").is_dir():
        raise argparse.ArgumentTypeError(f"{text} is not a checkout of Lockstead")
    return Path(text).resolve()


def add_options(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--languages", type=language_names, default=",".join(LANGUAGES), metavar="LIST", help="[default: %(default)s]")
    add("--rounds", type=positive, default=5, metavar="N", help="[default: %(default)s]")
    add("--locks", type=positive, default=10_000, metavar="N", help="that a holder keeps [default: %(default)s]")
    control = "also measure the clients of another checkout, or without TREE those of the last release"
    add("--control", type=checkout, nargs="?", const=LAST_RELEASE, metavar="TREE", help=control)


def run(options: argparse.Namespace, work: Path) -> None:
    languages = [LANGUAGES[name] for name in options.languages]
    control = LAST_RELEASE.tree if options.control is LAST_RELEASE else options.control
    variables_for([REDIS_TOOLS])
    programs = {language: build(language, control, work) for language in languages}

    results: report.Results = {}
    # With `closing`, ZooKeeper doesn't add its logs to the errors of other systems.
    with closing(ExitStack()) as stack:
        zookeeper = None
        for language in languages:
            if language.zookeeper_library and not zookeeper:
                zookeeper = stack.enter_context(warm_zookeeper(programs[language][Row.ZOOKEEPER], work))
            # New nodes, so that the locks of one language don't expire during the turns of the next.
            with lockstead_and_redis(options.program, Path(mkdtemp(dir=work))) as targets:
                targets |= {Row.ZOOKEEPER: zookeeper} if zookeeper else {}
                results[language] = measure(language, programs[language], targets, options)

    print(report.libraries(results, options.locks))
    if control:
        print(f"\n{report.changes(results, options.locks)}")


def say(progress: str) -> None:
    print(f"{time.strftime('%T')} {progress}", file=sys.stderr, flush=True)


def build(language: Language, control: Path | None, work: Path) -> dict[Row, Program]:
    """Returns the language's rows, in the order of their turns."""
    say(f"{language.title}: building")
    ours = language.build(ROOT, Path(mkdtemp(dir=work)))
    programs = dict.fromkeys([Row.PLAIN, Row.TLS, Row.REDIS_PORT, Row.REDIS], ours)
    if language.zookeeper_library:
        programs[Row.ZOOKEEPER] = ours
    if control:
        theirs = language.build(control, Path(mkdtemp(dir=work)))
        programs |= dict.fromkeys([Row.CONTROL, Row.CONTROL_TLS], theirs)
    return {row: programs[row] for row in Row if row in programs}


@contextmanager
def warm_zookeeper(program: Program, work: Path) -> Iterator[Target]:
    say("ZooKeeper: warming up")
    variables_for([JAVA, ZOOKEEPER])
    with clusters.cluster(clusters.KINDS["zookeeper"], "java", 0, work) as running:
        target = Target("zookeeper", {"ADDRESS": running.await_leader()})
        with started("ZooKeeper's warm-up", program, *target) as worker:
            cycle_for(JAVA_SECONDS_MIN, worker, "warm-up")
        yield target


@contextmanager
def lockstead_and_redis(program: Path, folder: Path) -> Iterator[dict[Row, Target]]:
    with (
        Cluster(3, program, folder / "plain", speaks_redis=True) as plain,
        Cluster(3, program, folder / "secure", speaks_tls=True) as secure,
        real_redis(folder) as redis_port,
    ):
        _, our_redis_port = plain.redis_addresses[plain.leader().id - 1]
        credentials = {
            "LOCKSTEAD_CA": str(secure.certificates.ca),
            "LOCKSTEAD_KEY": secure.certificates.new_key(secure.endpoints, "bench", "acquire:*"),
        }
        without_tls = Target("lockstead", {"LOCKSTEAD_ENDPOINTS": plain.endpoints})
        with_tls = Target("lockstead", {"LOCKSTEAD_ENDPOINTS": secure.endpoints, **credentials})
        yield {
            Row.PLAIN: without_tls,
            Row.CONTROL: without_tls,
            Row.TLS: with_tls,
            Row.CONTROL_TLS: with_tls,
            Row.REDIS_PORT: Target("redis", {"ADDRESS": f"{LOOPBACK}:{our_redis_port}"}),
            Row.REDIS: Target("redis", {"ADDRESS": f"{LOOPBACK}:{redis_port}"}),
        }


def measure(
    language: Language, programs: dict[Row, Program], targets: dict[Row, Target], options: argparse.Namespace
) -> dict[Row, Figures]:
    results = {row: Figures() for row in programs}
    with ExitStack() as stack:
        contestants = []
        for row, program in programs.items():
            title = f"{language.title}, {row.value}"
            caller = stack.enter_context(started(title, program, *targets[row]))
            rival = stack.enter_context(started(title, program, *targets[row]))
            lock = f"{language.title}-{row.name}"
            # One row at a time, because a dozen runtimes that start together can starve the nodes.
            side_by_side([(caller, f"cycle {lock} 1"), (rival, f"cycle {lock} 1")])
            contestants.append(Contestant(targets[row].system, lock, caller, rival, results[row]))

        say(f"{language.title}: warming up")
        warm_up(contestants, language.warm_up_cycles)
        say(f"{language.title}: taking turns")
        for _ in range(options.rounds):
            for contestant in contestants:
                take_turn(contestant)
            # No row always runs right after the same one.
            contestants.reverse()
        if holders := [each for each in contestants if each.system in language.renewing_systems]:
            say(f"{language.title}: holding")
            hold(holders, options.locks, language.holding_seconds)
    return results


def side_by_side(commands: list[tuple[Worker, str]], expected: str = "done") -> None:
    for worker, command in commands:
        worker.begin(command)
    for worker, _ in commands:
        worker.finish(expected)


def warm_up(contestants: list[Contestant], cycles: int) -> None:
    """Caller and rival first contend for their lock, so that the code which waits is warm too."""
    contending = [(worker, each.lock) for each in contestants for worker in (each.caller, each.rival)]
    side_by_side([(worker, f"cycle {lock} {CONTENDED_WARM_UP_CYCLES}") for worker, lock in contending])
    side_by_side([(each.caller, f"cycle {each.lock} {cycles}") for each in contestants])


def cycle_for(seconds: float, worker: Worker, lock: str) -> int:
    """Returns how often the worker has taken and released the lock."""
    cycles = 0
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        worker.do(f"cycle {lock} {CYCLES_PER_COMMAND}")
        cycles += CYCLES_PER_COMMAND
    return cycles


def take_turn(contestant: Contestant) -> None:
    caller, figures = contestant.caller, contestant.figures
    cpu_before = caller.cpu_seconds()
    began = time.monotonic()
    cycles = cycle_for(TURN_SECONDS, caller, contestant.lock)
    figures.wall_ms.append((time.monotonic() - began) / cycles * 1e3)
    figures.cpu_us.append((caller.cpu_seconds() - cpu_before) / cycles * 1e6)
    figures.hand_over_ms += [hand_over_seconds(contestant) * 1e3 for _ in range(HAND_OVERS_PER_TURN)]


def hand_over_seconds(contestant: Contestant) -> float:
    waiter, holder = contestant.caller, contestant.rival
    holder.do(f"lock {contestant.lock} 1")
    waiter.begin(f"lock {contestant.lock} 1")
    # The release comes at a random point between two polls.
    jitter = random.uniform(0, POLL_SECONDS_MAX) if contestant.system == "redis" else 0
    if waiter.answers_within(QUEUEING_SECONDS + jitter):
        waiter.finish()
        raise RunError(f"{waiter.title}: the lock has two holders")
    began = time.monotonic()
    holder.begin("unlock")
    waiter.finish()
    seconds = time.monotonic() - began
    holder.finish()
    waiter.do("unlock")
    return seconds


def hold(holders: list[Contestant], locks: int, seconds: int) -> None:
    side_by_side([(each.caller, f"lock {each.lock} {locks}") for each in holders])
    cpu_before = [each.caller.cpu_seconds() for each in holders]
    time.sleep(seconds)
    for each, before in zip(holders, cpu_before, strict=True):
        each.figures.holding_percent.append((each.caller.cpu_seconds() - before) / seconds * 100)
    try:
        side_by_side([(each.caller, "count") for each in holders], expected=str(locks))
    except RunError as error:
        raise RunError(f"not all locks are still held. {error}") from None
