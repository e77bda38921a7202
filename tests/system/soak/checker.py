"""The runs of lockstead-chaos in a soak: its own clients for one window, and its checker for that window's histories."""

import json
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import quantiles

from tests.support.cluster import Cluster
from tests.support.expect import Unexpected

CHECK_SECONDS_MAX = 400
# An exit code of lockstead-chaos.
VIOLATION = 1
# Each kind of work, and the operation and outcome in the summary that show it.
KINDS = {
    "exclusive locks": ("acquire (try)", "granted"),
    "waits": ("acquire (wait)", "granted"),
    "shared locks": ("acquire (shared)", "granted"),
    "semaphores": ("acquire (limit)", "granted"),
    "several locks at once": ("acquire (names)", "granted"),
    "renewals": ("renew", "renewed"),
    "scheduled jobs": ("release (done)", "released"),
}


def add_fault(history: Path, end_seconds: float) -> None:
    """Tells the checker that a node may have been cut off, and so have kept its waiters from the leader.

    The history's clock starts at an unknown moment after its process. So the fault counts from the start of the history.
    """
    fault = {"kind": "soak", "target": "node 3", "begin_us": 0, "end_us": int(end_seconds * 1e6), "took_effect": True}
    with history.open("a") as records:
        print(json.dumps({"record": "fault", **fault}), file=records)


def expect_sound(summary: dict[str, object]) -> None:
    """Checks the parts of a run's verdict that its history doesn't hold."""
    if not summary["recovered"]:
        raise Unexpected("a node did not serve again after the fault")
    if summary["broken"]:
        raise Unexpected(f"a node has broken a rule: {summary['broken']}")


class Checker:
    """The files of a window go to `folder`, and replace those of the window before."""

    def __init__(self, program: Path, folder: Path, noise_ms: int) -> None:
        self.program, self.folder, self.noise = program, folder, f"--noise-ms={noise_ms}"
        folder.mkdir()

    @contextmanager
    def clients(self, cluster: Cluster, seconds: int) -> Iterator[None]:
        """They work beside the block, which is the fault. Its end waits for them, and for the verdict on their history."""
        words = ["--endpoints", cluster.endpoints, "--certs", cluster.certificates.ca.parent, "--out", self.folder]
        begun = time.monotonic()
        # The run's own verdict on the history doesn't count, because it doesn't know of the fault.
        with self.judging("chaos.log", "run", *words, "--runners=3", f"--seconds={seconds}", also_allowed=VIOLATION):
            yield
            repaired_after = time.monotonic() - begun
        expect_sound(json.loads((self.folder / "summary.json").read_text()))
        add_fault(self.folder / "history.jsonl", repaired_after)
        self.check(self.folder / "history.jsonl")

    def check(self, history: Path) -> None:
        with self.judging("check.log", "check", history):
            pass

    @contextmanager
    def judging(self, log_name: str, *words: str | Path, also_allowed: int = 0) -> Iterator[None]:
        log = self.folder / log_name
        with log.open("wb") as output:
            process = subprocess.Popen([self.program, *words, self.noise], stdout=output, stderr=output)
        try:
            yield
            if (code := process.wait(CHECK_SECONDS_MAX)) not in (0, also_allowed):
                raise Unexpected(f"lockstead-chaos has exited with {code}:\n{log.read_text()}")
        finally:
            process.kill()
            process.wait()

    def work_done(self) -> Counter[str]:
        """Of the last window's clients."""
        operations = json.loads((self.folder / "summary.json").read_text())["operations"]
        return Counter({kind: operations.get(op, {}).get(outcome, 0) for kind, (op, outcome) in KINDS.items()})

    def p99_ms(self) -> float:
        """Of their calls that had to be committed, without the wait for the lock. The summary has too few of each."""
        with (self.folder / "history.jsonl").open() as lines:
            calls = [record for record in map(json.loads, lines) if record.get("record") == "call"]
        took_ms = [
            (call["received_us"] - call["sent_us"]) / 1_000 - call["answer"].get("waited_ms", 0)
            for call in calls
            if call["answer"]["kind"] in ("granted", "renewed", "released")
        ]
        if len(took_ms) < 2:
            raise Unexpected(f"only {len(took_ms)} of {len(calls)} calls of lockstead-chaos have succeeded")
        return quantiles(took_ms, n=100, method="inclusive")[-1]
