#!/usr/bin/env python3
"""Takes the client of each language, and the command line, through the same cases, against real nodes.

    tests/conformance/run.py                      all languages
    tests/conformance/run.py go rust --only wait  two of them, and the cases with this word in their names
    tests/conformance/run.py --through nginx      the cases without injected faults, through a load balancer

It needs the program itself, as `cargo build` leaves it. Each case that fails is a line; the exit code is 1 if any does.
"""

import argparse
import importlib
import resource
import shutil
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from pathlib import Path

from tests.clients.conformance import faults
from tests.support.balancers import CONFIGURATIONS, Balancer
from tests.support.cluster import Cluster
from tests.support.driver import LANGUAGES, PROGRAM, command_of
from tests.support.expect import Unexpected
from tests.clients.conformance.registry import CASES, LeftOut
from tests.clients.conformance.setting import Setting, Shared

# The modules with the cases that share one cluster. Those with the longest cases come first.
TOPICS = (
    *("long_waits", "older", "many_locks", "batches", "polls", "orphans", "cases", "slow", "answers", "hints"),
    *("losses", "terms", "owners", "late_releases", "jobs", "overload", "pools", "watch", "inputs", "names"),
)
CLIENTS = *LANGUAGES, "cli"
# The locks that the cases about lists find.
CROWD = 1_100
# A lock that is released while no node leads goes to whoever asks the next leader first.
ABOUT_ORDER = "in_the_order_of_arrival", "keeps_its_place", "in_turn", "after_a_minute"
# More at once would only make each other late.
CASES_AT_ONCE, CASES_AT_ONCE_PER_CLIENT, DISTURBED_AT_ONCE = 40, 10, 5
# A hundred waiters for each client are about as many connections as the usual limit of 1024.
OPEN_FILES = 4_096


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("languages", nargs="*", metavar="LANGUAGE", help=f"of {', '.join(CLIENTS)} [default: all]")
    parser.add_argument("--only", default="", metavar="WORD", help="only the cases with this word in their names")
    parser.add_argument("--kill", type=float, metavar="N", help="kill the leader every N seconds")
    parser.add_argument("--through", action="append", default=[], choices=CONFIGURATIONS, help="may be given twice")
    parser.add_argument("--verbose", action="store_true", help="also print the cases that pass or are left out")
    parser.add_argument("--bin", type=Path, default=PROGRAM, help="the program [default: %(default)s]")
    args = parser.parse_args()
    args.languages = args.languages or CLIENTS
    if unknown := set(args.languages) - set(CLIENTS):
        parser.error(f"no such language: {', '.join(sorted(unknown))}")
    if missing := [program for program in args.through if not shutil.which(program)]:
        parser.error(f"not on the PATH: {', '.join(missing)}")
    allow_open_files()
    for topic in TOPICS:
        importlib.import_module(topic)
    begun, counts = time.monotonic(), defaultdict(Counter)
    with tempfile.TemporaryDirectory(prefix="lockstead-conformance-") as folder:
        for label, outcome in run(args, Path(folder)):
            counts[label][outcome] += 1
    for label, count in sorted(counts.items()):
        print(f"{label}: {count['passed']} passed, {count['failed']} failed, {count['left out']} left out")
    print(f"{time.monotonic() - begun:.0f} s")
    total = sum(counts.values(), Counter())
    return total["failed"] > 0 or total["passed"] == 0


def allow_open_files():
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(max(soft, OPEN_FILES), hard), hard))


def run(args, folder):
    """Runs each case for each language, side by side; yields who has run it, and the outcome."""
    only, binary = args.only.replace(" ", "_"), args.bin.absolute()
    wanted = [case for case in CASES if only in case.__name__]
    if args.kill:
        wanted = [case for case in wanted if not case.__name__.endswith(ABOUT_ORDER)]
    disturbing = [] if args.through else [case for case in faults.CASES if only in case.__name__]
    commands = {language: command_of(language, binary, folder) for language in args.languages}
    # Nodes end with the thread that started them, so the threads of the pools have to last until the end.
    with (
        ThreadPoolExecutor(min(CASES_AT_ONCE, CASES_AT_ONCE_PER_CLIENT * len(args.languages))) as calm,
        ThreadPoolExecutor(DISTURBED_AT_ONCE) as disturbed,
        ThreadPoolExecutor(1) as killer,
        ExitStack() as ends,
    ):
        cluster, stranger = Cluster(3, binary, folder / "calm"), Cluster(1, binary, folder / "stranger")
        secured = Cluster(3, binary, folder / "secured", speaks_tls=True)
        for each in cluster, stranger, secured:
            ends.callback(each.end)
        numbers = range(CROWD if any(case.__name__.startswith("a_list_") for case in wanted) else 0)
        crowd = sorted(calm.map(lambda number: cluster.hold(f"crowd #&%2F/{number:04}")["name"], numbers))
        shared = Shared(stranger, secured, crowd, bool(args.kill), folder)
        balancers = [ends.enter_context(Balancer(name, cluster, folder / name)) for name in set(args.through)]

        def attempt(case, language, cluster, balancer=None):
            setting = Setting(language, commands[language], case.__name__, cluster, shared, balancer)
            outcome, detail = outcome_of(case, setting)
            if outcome == "failed" or args.verbose:
                print(f"{setting.label}: {case.__name__.replace('_', ' ')}: {detail}", flush=True)
            return [(setting.label, outcome)]

        def disturb(language):
            own = Cluster(3, binary, folder / language)
            results = []
            for case in disturbing:
                results += attempt(case, language, own)
                own.heal()
            own.end()
            return results

        is_over = threading.Event()
        ends.callback(is_over.set)

        def kill_leaders():
            while not is_over.wait(args.kill):
                cluster.leader().kill()
                cluster.heal()

        killing = killer.submit(kill_leaders) if args.kill else None
        running = [disturbed.submit(disturb, language) for language in args.languages if disturbing]
        running += [
            calm.submit(attempt, case, language, cluster, balancer)
            for case in wanted
            for language in args.languages
            for balancer in balancers or [None]
        ]
        for future in running:
            ends.callback(future.cancel)
        for done in as_completed(running):
            yield from done.result()
        is_over.set()
        if killing:
            killing.result()


def outcome_of(case, setting):
    """One of "passed", "failed" and "left out", and a text for people."""
    if because := getattr(case, "left_out", {}).get(setting.language):
        return "left out", f"left out: {because}"
    begun = time.monotonic()
    try:
        with setting:
            case(setting)
    except LeftOut as because:
        return "left out", f"left out: {because}"
    except Exception as error:  # noqa: BLE001 - whatever it is, the other cases go on
        return "failed", error if isinstance(error, Unexpected) else repr(error)
    return "passed", f"passed in {time.monotonic() - begun:.1f} s"


if __name__ == "__main__":
    sys.exit(main())
