"""Runs `lockstead exec` with every pair of its options and circumstances, and judges each row by a few rules.

factors.py lists what is combined, covering.py draws the rows, trial.py runs one, and rules.py judges it.
The rows are no tests of their own, because they run side by side, and to draw them takes too long for a collection.

LOCKSTEAD_TEST_SEED=N draws other rows. LOCKSTEAD_TEST_ROW='retries=2 stdin=file ending=fails' runs only that row.
"""

import os
import re
import shlex
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import indent

import pytest

from tests.support.cluster import Cluster
from tests.support.product import ROOT
from tests.system.combinations.covering import refused_rows, running_rows
from tests.system.combinations.factors import OPTIONS, STOPPED, format_row, parse_row
from tests.system.combinations.launch import Launch, acquire_for_owner
from tests.system.combinations.locks import ClusterLocks, FileLocks, PathLocks
from tests.system.combinations.plan import holds_several, is_refused, runs_due
from tests.system.combinations.rules import broken_rules
from tests.system.combinations.trial import Trial

SUITE = Path(__file__).resolve().parent.relative_to(ROOT)
# A row spends most of its time waiting for the timers of exec.
ROWS_AT_ONCE = 32
# On a busy machine, --max-time can stop a command before it gets to hang. The row is then run with the next limit.
MAX_TIMES_S = (2, 8, 30)


class Site:
    """The program, nodes and credentials that all rows share."""

    def __init__(self, binary, stack):
        self.binary, self.clusters = binary, {}
        # A folder of pytest's can be too long for the path of a Unix socket.
        self.folder = Path(stack.enter_context(TemporaryDirectory(prefix="lockstead-combinations-"))).resolve()
        for kind in "cluster", "tls":
            self.clusters[kind] = Cluster(1, binary, self.folder / kind, speaks_tls=kind == "tls")
            stack.callback(self.clusters[kind].end)
        self.certificates, self.key_file = self.clusters["tls"].certificates, self.folder / "key"
        self.key_file.write_text(self.certificates.new_key(self.clusters["tls"].endpoints, "rows", "acquire:row-*"))

    def locks(self, row, folder):
        names = [folder.name, f"{folder.name}-b"] if holds_several(row) or row["any-of"] else [folder.name]
        if row["endpoints"] == "file":
            return (PathLocks if row["file"] else FileLocks)(folder / "locks", names)
        return ClusterLocks(self.clusters[row["endpoints"]], names, row["obstacle"])


def test_every_option_of_exec_is_a_factor(program):
    text = subprocess.check_output([program, "exec", "--help"], text=True)
    offered = set(re.findall(r"^ {2,6}(?:-\w, )?--([\w-]+)", text, re.MULTILINE)) - {"help"}
    if unknown := offered - OPTIONS.keys():
        pytest.fail(f"exec has new options: add {sorted(unknown)} to {SUITE}/factors.py")
    if missing := OPTIONS.keys() - offered:
        pytest.fail(f"exec lacks options: remove {sorted(missing)} from {SUITE}/factors.py")


@pytest.mark.full
def test_exec_keeps_its_rules_with_every_pair_of_factors(program, monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)

    seed = int(os.environ.get("LOCKSTEAD_TEST_SEED") or 1)
    only_row = os.environ.get("LOCKSTEAD_TEST_ROW")
    rows = draw(seed) if only_row is None else [parse_row(only_row)]
    failures = []
    with ExitStack() as stack:
        site, pool = Site(program, stack), ThreadPoolExecutor(ROWS_AT_ONCE)
        stack.callback(pool.shutdown, cancel_futures=True)
        for done in as_completed(pool.submit(check, site, number, row) for number, row in enumerate(rows)):
            rules, text = done.result()
            if rules:
                failures.append(rules)
                print(text, flush=True)
    for rule, count in Counter(rule for rules in failures for rule in rules).most_common():
        print(f"{count} rows broke the rule: {rule}")
    if failures:
        pytest.fail(f"{len(failures)} of {len(rows)} rows failed", pytrace=False)


def draw(seed):
    running = running_rows(seed)
    refused = refused_rows(running)
    print(f"combinations: seed {seed} draws {len(running)} valid rows and {len(refused)} with a wrong pair", flush=True)
    # The slowest rows go first.
    return sorted(running + refused, key=lambda row: (row["ending"] in STOPPED, runs_due(row)), reverse=True)


def check(site, number, row):
    """Runs a row. Returns the rules that it broke, and a report."""
    for max_time_s in MAX_TIMES_S:
        folder = site.folder / f"row-{number}-{max_time_s}"
        folder.mkdir()
        with ExitStack() as stack:
            locks = site.locks(row, folder)
            grant = acquire_for_owner(row, site, locks) if row["owner"] and not is_refused(row) else None
            trial = Trial(row, locks, grant, folder, stack)
            trial.lead(Launch(row, site, locks, folder, max_time_s, stack))
            broken = broken_rules(trial)
        if not broken or not may_have_timed_out_early(trial):
            break
    return {rule for rule, _ in broken}, report(site, trial, broken)


def may_have_timed_out_early(trial):
    """Whether --max-time has stopped more runs than the test has told to hang."""
    return trial.exec.stderr().count("its --max-time") > sum(run.ending == "hangs" for run in trial.runs)


def report(site, trial, broken):
    row = format_row(trial.row)
    lines = [f"rule: {rule}: {wrong}" for rule, wrong in broken]
    lines += [f"command: {shlex.join(trial.exec.words)}", "stderr:", indent(trial.exec.stderr().rstrip(), "  ")]
    lines += [f"replay: LOCKSTEAD_TEST_ROW={shlex.quote(row)} pytest {SUITE} --program {shlex.quote(str(site.binary))}"]
    return f"FAILED: {row}\n" + indent("\n".join(lines), "  ") + "\n"
