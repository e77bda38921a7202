"""The process of exec for a row: its command line, environment and stdin."""

import json
import os
import signal
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from tests.system.combinations.factors import OPTIONS, PLAIN, STREAMS
from tests.system.combinations.plan import has_short_periods
from tests.system.combinations.puppet import PATIENCE_S

INPUT = b"the whole input\n"
DAEMON = "shared-daemon"
COMMANDS = {"not-found": ["./missing"], "not-executable": ["./stderr"]}
COMMAND = [sys.executable, "-I", "-S", str(Path(__file__).resolve().with_name("command.py"))]


class Launch:
    """A running exec. Closing `stack` kills it, and all that it has started."""

    def __init__(self, row, site, locks, folder, max_time_s, stack):
        self.folder, self.stack, self.writer = folder, stack, None
        self.words = [str(site.binary), "exec", *options(row, site, locks, max_time_s), *operands(row, locks)]
        self.input = INPUT if row["stdin"] in ("file", "file-at-offset", "terminal", *STREAMS) else b""
        # exec must inherit neither the test's terminal nor its ignored signals. Each wrapper becomes the next program.
        wrappers = ["env", "--default-signal", "setsid"]
        wrappers += {"terminal": ["--ctty"], "closed": ["sh", "-c", 'exec "$@" <&-', "sh"]}.get(row["stdin"], [])
        with (folder / "stderr").open("ab") as stderr:
            self.process = subprocess.Popen(
                wrappers + self.words,
                cwd=folder,
                env=environment(row, site),
                stdin=self.open_stdin(row["stdin"]),
                stdout=subprocess.DEVNULL,
                stderr=stderr,
            )
        stack.callback(self.kill)

    def open_stdin(self, kind):
        match kind:
            case "null" | "closed":
                return subprocess.DEVNULL
            case "file" | "file-at-offset":
                skipped = b"a line that the caller has read\n" if kind == "file-at-offset" else b""
                (self.folder / "input").write_bytes(skipped + INPUT)
                file = self.stack.enter_context((self.folder / "input").open("rb", buffering=0))
                file.seek(len(skipped))
                return file
            case "pipe" | "late-pipe" | "unread-pipe" | "idle-pipe":
                reader, writer = os.pipe()
            case "socket" | "idle-socket":
                reader, writer = (end.detach() for end in socket.socketpair())
            case "terminal":
                writer, reader = os.openpty()
        self.stack.callback(os.close, reader)
        self.writer = self.stack.enter_context(os.fdopen(writer, "wb", buffering=0))
        if kind in ("pipe", "unread-pipe", "socket"):
            self.feed()
        return reader

    def feed(self):
        with self.writer:
            self.writer.write(INPUT)

    def send(self, name):
        if name == "ctrl-c":
            self.writer.write(b"\x03")
        else:
            self.process.send_signal(signal.Signals[name])

    def has_ended(self):
        return self.process.poll() is not None

    def stderr(self):
        return (self.folder / "stderr").read_text()

    def processes(self):
        """The ids of exec and all that it has started. Only they have the row's folder as their working directory."""
        found = []
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with suppress(OSError):
                if os.readlink(f"/proc/{pid}/cwd") == str(self.folder):
                    found.append(int(pid))
        return found

    def kill(self):
        self.process.kill()
        self.process.wait()
        for pid in self.processes():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


def acquire_for_owner(row, site, locks):
    """Takes the hold that exec is to join, and returns its grant. An owner is tied to the row's credentials."""
    terms = {"shared": {"shared": "on"}, "semaphore": {"limit": "3", "permits": "2"}, "several": {"also": "on"}}
    identity = {name: row[name] for name in ("owner", "endpoints", "ca", "key-file", "cert")}
    number = {} if row["owner"] in ("shared", "semaphore") else {"newest": row["newest"]}
    request = PLAIN | identity | number | terms.get(row["owner"], {}) | {"ttl": "10m"}
    words = [site.binary, "acquire", locks.names[0], "--print=json", *options(request, site, locks, None)]
    return json.loads(subprocess.check_output(words, env=environment(request, site), timeout=PATIENCE_S))


def options(row, site, locks, max_time_s):
    plain, uneven = ("* * * * * *", "0-59,*/45 * * * * *") if has_short_periods(row) else ("@yearly", "0 0 1 */13 *")
    values = row | {
        "endpoints": locks.endpoints,
        "max-time": f"{max_time_s}s" if row["ending"] == "hangs" else "1h",
        "schedule": uneven if row["warning"] == "uneven-step" else plain,
        "leave": DAEMON,
        "owner": "pipeline",
        "also": locks.names[-1],
        "any-of": ",".join(locks.names),
        "ca": site.certificates.ca,
        "cert": site.certificates.admin,
        "key-file": site.key_file,
    }
    # --file takes the place of a file:// address.
    given = row | {"endpoints": None} if row["file"] and row["endpoints"] == "file" else row
    return [f"--{name}" if values[name] == "on" else f"--{name}={values[name]}" for name in OPTIONS if given[name]]


def operands(row, locks):
    name, command = [] if row["any-of"] else locks.names[:1], COMMANDS.get(row["ending"], COMMAND)
    return [*name, "--", *command]


def environment(row, site):
    variables = {"PATH": os.environ["PATH"], "TZ": "UTC"}
    if row["warning"] == "misspelt-variable":
        variables["LOCKSTEAD_ENDPOINT"] = "unused"
    if row["endpoints"] == "tls" and not row["ca"]:
        variables["LOCKSTEAD_CA"] = str(site.certificates.ca)
    if row["endpoints"] == "tls" and not row["key-file"] and not row["cert"]:
        variables["LOCKSTEAD_KEY"] = site.key_file.read_text()
    return variables
