"""The tutorial: its commands are typed into an interactive bash on a terminal, and the output is compared with the page.

Times, addresses, node numbers, the host and the user may differ. So may fencing tokens and pids, but each one on the page
must always stand for the same real one. `kill PID` goes to that real process, and `kill -9` to the leader.
"""

import os
import pty
import re
import signal
import socket
import subprocess
import tempfile
import termios
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from tests.support.cluster import Cluster
from tests.support.examples.blocks import BLOCK, Example
from tests.support.expect import Unexpected, readable

PATIENCE_SECONDS = 60
# A reader is slower than the programs in the background. This check repeats these commands instead.
ONLY_LOOKS = re.compile(r"lockstead (get|list|waiting|history|status|job list)\b")
PROMPT = "<prompt>"
# So wide that no table loses a column, whatever the host's name.
ROWS_AND_COLUMNS = 50, 400
IDS = re.compile(r"\b\d{16}\b|(?<=\bpid )\d+")
HOST_ON_PAGE = "vm"
VARYING = {
    r"^\[\d+\].*": "",  # Bash reports on its jobs at whichever prompt comes next.
    r"^(lockstead: .*)\n  ": r"\1 ",  # The page wraps long messages.
    r"\d{4}-\d\d-\d\dT[\d:.]+Z": "TIME",
    r"\b\d+ (ms|s|min|h)\b": "",  # A short time may be left out.
    r"(?<=held for) +waited": "",  # So may a column of such times.
    r"127\.0\.0\.1:\d+": "ADDRESS",
    r"\b(node|term|user) [^\s,)]+": r"\1 N",
}


@dataclass(frozen=True)
class Step:
    line: int
    command: str
    output: str


class Terminal:
    """A shell with job control, and all that has been printed since its last command began."""

    def __init__(self, folder: Path, environment: dict[str, str]) -> None:
        ours, theirs = pty.openpty()
        self.device, self.printed = os.fdopen(ours, "r+b", buffering=0), b""
        termios.tcsetwinsize(theirs, ROWS_AND_COLUMNS)
        subprocess.run(["stty", "-echo", "-onlcr"], stdin=theirs, check=True)
        self.shell = subprocess.Popen(
            ["setsid", "--ctty", "bash", "--norc", "--noediting", "+o", "history", "-i"],
            cwd=folder,
            env=environment | {"PS1": PROMPT, "PS2": "", "TERM": "xterm", "NO_COLOR": "1"},
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
        )
        os.close(theirs)

    @property
    def output(self) -> str:
        return self.printed.decode(errors="replace").replace(PROMPT, "")

    def run(self, command: str, give_up: float) -> None:
        """Returns at the next prompt. The braces make a command of several lines give only one."""
        self.printed = b""
        self.device.write(f"{{ {command}\n}}\n".encode() if "\n" in command else f"{command}\n".encode())
        self.until_prompt(give_up)

    def until_prompt(self, give_up: float) -> None:
        while PROMPT.encode() not in self.printed:
            if not self.read(give_up):
                raise Unexpected(f"expected: the command ends; came:\n{self.output}")

    def read(self, give_up: float) -> bool:
        """Waits for more output, and says whether any came."""
        if time.monotonic() > give_up or not readable(self.device, within=give_up - time.monotonic()):
            return False
        self.printed += self.device.read(65_536)
        return True

    def close(self) -> None:
        """Kills the shell's session. A hangup would not end all of its jobs."""
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(ProcessLookupError):
                if os.getsid(int(process.name)) == self.shell.pid:
                    os.kill(int(process.name), signal.SIGKILL)
        self.shell.kill()
        self.shell.wait()
        self.device.close()


def check(example: Example, lockstead: Path) -> None:
    """Raises `Unexpected` at the first command whose output is not that of the page."""
    steps = list(steps_of(example.code))
    if not any(step.output for step in steps):
        raise Unexpected("expected: commands with their output")
    with tempfile.TemporaryDirectory(prefix="lockstead-tutorial-") as temporary:
        folder = Path(temporary)
        cluster = Cluster(3, lockstead, folder / "cluster")
        try:
            path = f"{lockstead.parent}:{os.environ['PATH']}"
            terminal = Terminal(folder, {"PATH": path, "HOME": temporary, "TMPDIR": temporary, "TZ": afternoon_zone()})
            try:
                follow(steps, terminal, cluster)
            finally:
                terminal.close()
        finally:
            cluster.end()


def steps_of(page: str) -> Iterator[Step]:
    """A `console` block has commands with their output. An `sh` block prints nothing."""
    for block in BLOCK.finditer(page):
        tag, code, line = block[2], block[3], page.count("\n", 0, block.start(3)) + 1
        if tag == "console":
            for found in re.finditer(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", code, re.MULTILINE):
                yield Step(line + code.count("\n", 0, found.start()), found[1], found[2])
        elif tag != "sh":
            raise Unexpected(f"line {line}: expected the tag 'console' or 'sh'")
        elif not code.startswith("cargo run "):  # The check brings its own cluster.
            yield Step(line, code.strip(), "")


def afternoon_zone() -> str:
    """A time zone in which it is 15:00 or a little later, so that no new period of the nightly job begins."""
    hours_west = (time.gmtime().tm_hour - 15 + 12) % 24 - 12
    return f"Etc/GMT{hours_west:+}"


def follow(steps: list[Step], terminal: Terminal, cluster: Cluster) -> None:
    real_ids: dict[str, str] = {}
    terminal.until_prompt(time.monotonic() + PATIENCE_SECONDS)
    for step in steps:
        try:
            real_ids = perform(step, localised(step.command, real_ids, cluster), terminal, real_ids)
        except Unexpected as error:
            raise Unexpected(f"line {step.line}: $ {step.command}\n{error}") from None


def localised(command: str, real_ids: dict[str, str], cluster: Cluster) -> str:
    if command.startswith("kill -9 "):
        return f"kill -9 {cluster.leader().process.pid}"
    if command.startswith("kill "):
        # The page's own number might be the pid of any process on this machine.
        if command.removeprefix("kill ") not in real_ids:
            raise Unexpected("expected: a pid from an earlier output")
        return f"kill {real_ids[command.removeprefix('kill ')]}"
    return re.sub(r"(,?http://127\.0\.0\.1:740\d)+", cluster.endpoints, command)


def perform(step: Step, command: str, terminal: Terminal, real_ids: dict[str, str]) -> dict[str, str]:
    """Runs a command until its output, and that of the background, is as on the page. Returns the IDs known by then."""
    give_up = time.monotonic() + PATIENCE_SECONDS
    terminal.run(command, give_up)
    while (known := matched(step, terminal.output, real_ids)) is None:
        if ONLY_LOOKS.match(command) and time.monotonic() < give_up:
            time.sleep(0.1)  # Only spares the CPU.
            terminal.run(command, time.monotonic() + PATIENCE_SECONDS)
        elif not terminal.read(give_up):
            raise Unexpected(f"expected:\n{step.output}came:\n{terminal.output}")
    return known


def matched(step: Step, output: str, real_ids: dict[str, str]) -> dict[str, str] | None:
    """The real IDs by those of the page, with the ones that this output adds. None if the output differs."""
    shown, seen = lines_of(step.output, HOST_ON_PAGE), lines_of(output, socket.gethostname())
    if not ONLY_LOOKS.match(step.command):
        # The command and the jobs in the background print at the same time.
        shown, seen = sorted(shown, key=without_ids), sorted(seen, key=without_ids)
    if list(map(without_ids, shown)) != list(map(without_ids, seen)):
        return None
    known = dict(real_ids)
    pairs = zip(IDS.findall("\n".join(shown)), IDS.findall("\n".join(seen)), strict=True)
    agree = all(known.setdefault(on_page, real) == real for on_page, real in pairs)
    return known if agree and len(set(known.values())) == len(known) else None


def lines_of(output: str, host: str) -> list[str]:
    text = re.sub(rf'\bon "?{re.escape(host)}\b"?', "on HOST", output)
    for pattern, replacement in VARYING.items():
        text = re.sub(pattern, replacement, text, flags=re.MULTILINE)
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def without_ids(line: str) -> str:
    return IDS.sub("ID", line)
