"""The samples of a soak, one after each window, and their file."""

import csv
import os
import subprocess
from pathlib import Path

from tests.support.cluster import Node
from tests.support.metrics import metrics_of
from tests.support.product import ROOT
from tests.support.tools import Pypi

MATPLOTLIB = Pypi("matplotlib==3.11.2")
MIB = 1 << 20
# The column of each metric, and its unit.
COLUMNS = {
    "process_resident_memory_bytes": ("memory_mib", MIB),
    "lockstead_disk_bytes": ("disk_mib", MIB),
    "lockstead_tail_bytes": ("log_mib", MIB),
    "process_open_fds": ("descriptors", 1),
    "lockstead_live_records": ("held_locks", 1),
    "lockstead_jobs": ("jobs", 1),
    "lockstead_snapshots_built_total": ("snapshots", 1),
    "lockstead_term": ("term", 1),
}


def measure(nodes: list[Node]) -> dict[str, float]:
    """A node's columns end with its number. The machine's load tells a slower node from a busier machine."""
    return {"load": os.getloadavg()[0]} | {
        f"{column}_{number}": metrics[metric] / unit
        for number, metrics in enumerate(map(metrics_of, nodes), 1)
        for metric, (column, unit) in COLUMNS.items()
    }


class Samples:
    """Each goes to the file at once, so that a run that is killed leaves them. A day has about 4,000."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.faults: list[str] = []
        self.columns: dict[str, list[float]] = {}
        path.write_text("")

    def __len__(self) -> int:
        return len(self.faults)

    def add(self, fault: str, values: dict[str, float]) -> None:
        with self.path.open("a", newline="") as file:
            rows = csv.writer(file, lineterminator="\n")
            if not self.faults:
                rows.writerow([*values, "fault"])
            rows.writerow([*(round(value, 2) for value in values.values()), fault])
        self.faults.append(fault)
        for column, value in values.items():
            self.columns.setdefault(column, []).append(value)

    def plot(self) -> str:
        """An SVG. Another process draws it, because pytest's own Python need not have matplotlib."""
        command = [MATPLOTLIB.folder / "bin/python", "-m", "tests.system.soak.plot", self.path]
        return subprocess.check_output(command, cwd=ROOT, text=True)
