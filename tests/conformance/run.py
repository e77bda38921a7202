#!/usr/bin/env python3
"""Takes the client of each language through the same cases, against real nodes.

    tests/conformance/run.py                      all languages
    tests/conformance/run.py go rust --only wait  two of them, and the cases with this word in their names

It needs the program itself, as `cargo build` leaves it. Each case that fails is a line; the exit code is 1 if any does.
"""

import argparse
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

import cases
import faults
from cluster import Cluster, is_ready
from driver import LANGUAGES, PROGRAM, Driver, command_of
from expect import Like, Unexpected, expect
from link import Hole, Link, WebServer

CROWD = 1_100
# A lock that is released while no node leads goes to whoever asks the next leader first.
ABOUT_ORDER = "in_the_order_of_arrival", "keeps_its_place", "in_turn"
# More at once would only make each other late.
CASES_AT_ONCE, DISTURBED_AT_ONCE = 24, 3


class Setting:
    """What a case works with. All of it ends with the case, except the clusters and the locks of the `crowd`."""

    def __init__(self, language, command, name, cluster, others):
        self.language, self.command, self.name = language, command, name
        self.cluster, self.stranger, self.secured, self.crowd, self.kills = cluster, *others
        self.drivers, self.ends = [], []

    @property
    def gone(self):
        """What a release or a break says of a lock that is gone. If its first answer was lost, it may be the reason."""
        return Like("not_holder or nothing", {None, "not_holder"}.__contains__) if self.kills else "not_holder"

    def lock(self):
        """The name of a lock that no other case uses."""
        return f"{self.language}/{self.name}"

    def client(self, endpoints=None, timeout=None, **environment):
        self.drivers.append(Driver(self.command, endpoints or self.cluster.endpoints, timeout, environment))
        return self.drivers[-1]

    def last_words_without_client(self, endpoints, **environment):
        """What a program says that can't make its client."""
        driver = Driver(self.command, endpoints, environment=environment)
        driver.process.stdin.close()
        return driver.last_words()

    def link(self, node=None, **options):
        self.ends.append(Link(node or next(filter(is_ready, self.cluster.nodes)), **options))
        return self.ends[-1]

    def must_have_lost_an_answer(self, link):
        """Else the case has tried nothing. If nodes are killed, another one may have got the request."""
        if not self.kills:
            expect(vars(link), lost=1)

    def hole(self, connects):
        self.ends.append(Hole(connects))
        return self.ends[-1]

    def web_server(self, status, body):
        self.ends.append(WebServer(status, body))
        return self.ends[-1]

    def __enter__(self):
        return self

    def __exit__(self, failed, *_):
        try:
            for driver in [] if failed else self.drivers:
                driver.end()
        finally:
            for driver in self.drivers:
                driver.kill()
            for end in self.ends:
                end.close()


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("languages", nargs="*", metavar="LANGUAGE", help=f"of {', '.join(LANGUAGES)} [default: all]")
    parser.add_argument("--only", default="", metavar="WORD", help="only the cases with this word in their names")
    parser.add_argument("--kill", type=float, metavar="N", help="kill the leader every N seconds")
    parser.add_argument("--bin", type=Path, default=PROGRAM, help="the program [default: %(default)s]")
    args = parser.parse_args()
    languages = args.languages or LANGUAGES
    if unknown := set(languages) - set(LANGUAGES):
        parser.error(f"no such language: {', '.join(sorted(unknown))}")
    begun = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="lockstead-conformance-") as folder:
        results = list(run(languages, args.only.replace(" ", "_"), args.bin.absolute(), Path(folder), args.kill))
    for language in languages:
        failed = [failed for of, failed in results if of == language]
        print(f"{language}: {len(failed) - sum(failed)} passed, {sum(failed)} failed")
    print(f"{time.monotonic() - begun:.0f} s")
    return any(failed for _, failed in results) or not results


def run(languages, only, binary, folder, kill_every):
    """Runs each case for each language, side by side; yields the language, and whether it failed."""
    wanted = [case for case in cases.CASES if only in case.__name__]
    if kill_every:
        wanted = [case for case in wanted if not case.__name__.endswith(ABOUT_ORDER)]
    disturbing = [case for case in faults.CASES if only in case.__name__]
    commands = {language: command_of(language, binary, folder) for language in languages}
    # Nodes end with the thread that started them, so the threads of the pools have to last until the end.
    with (
        ThreadPoolExecutor(CASES_AT_ONCE) as calm,
        ThreadPoolExecutor(DISTURBED_AT_ONCE) as disturbed,
        ThreadPoolExecutor(1) as killer,
    ):
        cluster, stranger = Cluster(3, binary, folder / "calm"), Cluster(1, binary, folder / "stranger")
        secured = Cluster(3, binary, folder / "secured", speaks_tls=True)
        crowd = sorted(calm.map(lambda number: cluster.hold(f"crowd #&%2F/{number:04}")["name"], range(CROWD)))

        others = stranger, secured, crowd, bool(kill_every)

        def attempt(case, language, cluster):
            try:
                with Setting(language, commands[language], case.__name__, cluster, others) as setting:
                    case(setting)
            except Exception as error:  # noqa: BLE001 - whatever it is, the other cases go on
                what = error if isinstance(error, Unexpected) else repr(error)
                print(f"{language}: {case.__name__.replace('_', ' ')}: {what}", flush=True)
                return [(language, True)]
            return [(language, False)]

        def disturb(language):
            own = Cluster(3, binary, folder / language)
            results = []
            for case in disturbing:
                results += attempt(case, language, own)
                own.heal()
            own.end()
            return results

        is_over = threading.Event()

        def kill_leaders():
            while not is_over.wait(kill_every):
                cluster.leader().kill()
                cluster.heal()

        killing = killer.submit(kill_leaders) if kill_every else None
        running = [disturbed.submit(disturb, language) for language in languages if disturbing]
        running += [calm.submit(attempt, case, language, cluster) for case in wanted for language in languages]
        for done in as_completed(running):
            yield from done.result()
        is_over.set()
        if killing:
            killing.result()
        secured.end()
        cluster.end()
        stranger.end()


if __name__ == "__main__":
    sys.exit(main())
