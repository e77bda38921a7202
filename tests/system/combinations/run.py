"""Runs `lockstead exec` with every pair of its options and circumstances, and judges each row by a few rules.

factors.py lists what is combined, covering.py draws the rows, trial.py runs one, and rules.py judges it.
"""

import argparse
import os
import re
import shlex
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import indent

from tests.support.cluster import Cluster
from tests.system.combinations.covering import refused_rows, running_rows
from tests.system.combinations.factors import FACTORS, NEWER_OPTIONS, OPTIONS, STOPPED, format_row, parse_row
from tests.system.combinations.launch import Launch
from tests.system.combinations.locks import ClusterLocks, FileLocks, PathLocks
from tests.system.combinations.plan import runs_due
from tests.system.combinations.rules import broken_rules
from tests.system.combinations.trial import Trial

# A row spends most of its time waiting for the timers of exec.
ROWS_AT_ONCE = 32
# On a busy machine, --max-time can stop a command before it gets to hang. The row is then run with the next limit.
MAX_TIMES_S = (2, 8, 30)


class Site:
    """The program, nodes and credentials that all rows share."""

    def __init__(self, binary, stack):
        self.binary, self.clusters = binary, {}
        self.folder = Path(stack.enter_context(TemporaryDirectory(prefix="lockstead-combinations-"))).resolve()
        for kind in "cluster", "tls":
            self.clusters[kind] = Cluster(1, binary, self.folder / kind, speaks_tls=kind == "tls")
            stack.callback(self.clusters[kind].end)
        self.certificates, self.key_file = self.clusters["tls"].certificates, self.folder / "key"
        self.key_file.write_text(self.certificates.new_key(self.clusters["tls"].endpoints, "rows", "acquire:row-*"))

    def locks(self, row, folder):
        names = [folder.name, f"{folder.name}-b"] if row["also"] or row["any-of"] else [folder.name]
        if row["endpoints"] == "file":
            return (PathLocks if row["file"] else FileLocks)(folder / "locks", names)
        return ClusterLocks(self.clusters[row["endpoints"]], names, row["obstacle"])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=lambda path: Path(path).resolve())
    parser.add_argument("--seed", type=int, default=1, help="draw other rows")
    parser.add_argument("--row", type=parse_row, help="run only this row, as in 'retries=2 stdin=file ending=fails'")
    args = parser.parse_args()
    for name in [name for name in os.environ if name.startswith("LOCKSTEAD_") or name.lower().endswith("_proxy")]:
        del os.environ[name]

    factors = factors_of(args.binary)
    rows = [args.row] if args.row else draw(factors, args.seed)
    failures = []
    with ExitStack() as stack:
        site, pool = Site(args.binary, stack), ThreadPoolExecutor(ROWS_AT_ONCE)
        stack.callback(pool.shutdown, cancel_futures=True)
        for done in as_completed(pool.submit(check, site, number, row) for number, row in enumerate(rows)):
            rules, text = done.result()
            if rules:
                failures.append(rules)
                print(text, flush=True)
    for rule, count in Counter(rule for rules in failures for rule in rules).most_common():
        print(f"{count} rows broke the rule: {rule}")
    print(f"combinations: {len(rows) - len(failures)} of {len(rows)} rows passed")
    return 1 if failures else 0


def factors_of(binary):
    """The factors for this program. Exits unless the test knows exactly the options in its help."""
    text = subprocess.check_output([binary, "exec", "--help"], text=True)
    offered = set(re.findall(r"^ {2,6}(?:-\w, )?--([\w-]+)", text, re.MULTILINE)) - {"help"}
    if unknown := offered - OPTIONS.keys():
        sys.exit(f"exec has new options: add {sorted(unknown)} to tests/combinations/factors.py")
    missing = OPTIONS.keys() - offered
    if missing - NEWER_OPTIONS:
        sys.exit(f"exec lacks options: remove {sorted(missing - NEWER_OPTIONS)} from tests/combinations/factors.py")
    if missing:
        print(f"combinations: not tested, because this program lacks them: {sorted(missing)}")
    return FACTORS | dict.fromkeys(missing | ({"obstacle"} if "sequence" in missing else set()), (None,))


def draw(factors, seed):
    running = running_rows(factors, seed)
    refused = refused_rows(factors, running)
    print(f"combinations: seed {seed} draws {len(running)} valid rows and {len(refused)} with a wrong pair", flush=True)
    # The slowest rows go first.
    return sorted(running + refused, key=lambda row: (row["ending"] in STOPPED, runs_due(row)), reverse=True)


def check(site, number, row):
    """Runs a row. Returns the rules that it broke, and a report."""
    for max_time_s in MAX_TIMES_S:
        folder = site.folder / f"row-{number}-{max_time_s}"
        folder.mkdir()
        with ExitStack() as stack:
            trial = Trial(row, site.locks(row, folder), folder, stack)
            trial.lead(Launch(row, site, trial.locks, folder, max_time_s, stack))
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
    lines += [f"replay: LOCKSTEAD={shlex.quote(str(site.binary))} .ci/combinations --row {shlex.quote(row)}"]
    return f"FAILED: {row}\n" + indent("\n".join(lines), "  ") + "\n"


if __name__ == "__main__":
    sys.exit(main())
