"""The benchmarks of docs/performance.md and docs/benchmarks.md. Run them on an idle machine, with a release build.

`NAME --help` says what one measures and needs. The nodes' data is in $TMPDIR, or else in /var/tmp.
"""

import argparse
import os
import resource
import signal
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.bench import costs, exec_queue, features, guards, idle, jwts, memory, page, prefixes, redis, waits, watchers
from tests.bench.common import RunError, executable
from tests.bench.libraries import compare as libraries
from tests.bench.peers import alive, compare, fleet, report, strain
from tests.support import product
from tests.support.expect import Unexpected
from tests.support.tools import Missing

# Each has a description, a function that adds its options if it has any, and one that runs it in a temporary folder.
BENCHMARKS = {
    "peers": (compare.__doc__, compare.add_options, compare.run),
    "alive": (alive.__doc__, alive.add_options, alive.run),
    "fleet": (fleet.__doc__, fleet.add_options, fleet.run),
    "surge": (strain.SURGE, strain.add_surge_options, strain.measure_surges),
    "hand-over": (strain.HAND_OVER, strain.add_hand_over_options, strain.measure_hand_overs),
    "hand-over-java": (strain.JAVA_HAND_OVER, strain.add_java_options, strain.measure_java_hand_overs),
    "libraries": (libraries.__doc__, libraries.add_options, libraries.run),
    "redis": (redis.__doc__, redis.add_options, redis.run),
    "guards": (guards.__doc__, guards.add_options, guards.run),
    "watchers": (watchers.__doc__, watchers.add_options, watchers.run),
    "page": (page.__doc__, page.add_options, page.run),
    "waits": (waits.__doc__, waits.add_options, waits.run),
    "prefixes": (prefixes.__doc__, prefixes.add_options, prefixes.run),
    "jwts": (jwts.__doc__, jwts.add_options, jwts.run),
    "features": (features.__doc__, features.add_options, features.run),
    "exec-queue": (exec_queue.__doc__, exec_queue.add_options, exec_queue.run),
    "idle": (idle.__doc__, idle.add_options, idle.run),
    "memory": (memory.__doc__, memory.add_options, memory.run),
    "costs": (costs.__doc__, None, costs.run),
}
RELEASE_BUILD = product.TARGET / "release/lockstead"


def parse_options() -> argparse.Namespace:
    as_written = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(prog="python3 -m tests.bench", description=__doc__, formatter_class=as_written)
    names = parser.add_subparsers(dest="name", metavar="NAME", required=True)
    for name, (text, add_options, run) in BENCHMARKS.items():
        benchmark = names.add_parser(name, help=text.splitlines()[0], description=text, formatter_class=as_written)
        benchmark.set_defaults(run=run)
        benchmark.add_argument(
            "--program", type=executable, default=str(RELEASE_BUILD), metavar="FILE", help="[default: %(default)s]"
        )
        if add_options:
            add_options(benchmark)

    reprint = names.add_parser("report", help="Prints the tables again from what `peers --results` has saved.")
    reprint.set_defaults(run=report.run, program=None)
    report.add_options(reprint)
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    # The caller's settings must not lead a client to a real cluster.
    for name in [name for name in os.environ if name.startswith("LOCKSTEAD_")]:
        del os.environ[name]
    product.choose(product.Product(options.program))
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
    try:
        # /tmp is often in memory, where a sync costs nothing.
        with TemporaryDirectory(prefix="lockstead-bench-", dir=os.environ.get("TMPDIR") or "/var/tmp") as work:
            options.run(options, Path(work))
    except (RunError, Unexpected, Missing, OSError) as error:
        sys.exit("\n".join([f"{options.name}: {error}", *getattr(error, "__notes__", [])]))
    except KeyboardInterrupt:
        sys.exit(f"{options.name}: interrupted")


if __name__ == "__main__":
    main()
