"""The drivers: small programs, one for each client, that do with it what they are told, line by line."""

import json
import os
import signal
import subprocess
import tempfile
import threading
import time
from contextlib import suppress
from pathlib import Path

from tests.support.commands import inherited_variables
from tests.support.expect import Answer, Unexpected, eventually, readable, shorten

ERRORS = "held", "not_holder", "refused", "unavailable"
# To start is most of a driver's work. Dozens of starts at once would make the nodes and the other drivers late.
STARTING = threading.Semaphore(min(len(os.sched_getaffinity(0)), 4))


class Driver:
    """A program with a client of its own. It does one thing at a time, and its guards go on renewing meanwhile."""

    def __init__(self, command, endpoints, timeout=None, environment=None):
        # Node.js would parse this machine's extra CAs at every start, which takes longer than the rest of it.
        inherited = {name: value for name, value in inherited_variables().items() if name != "NODE_EXTRA_CA_CERTS"}
        environment = {**inherited, "LOCKSTEAD_ENDPOINTS": endpoints, **(environment or {})}
        if timeout is not None:
            environment["LOCKSTEAD_TIMEOUT"] = str(timeout)
        self.errors = tempfile.TemporaryFile()  # noqa: SIM115 - it is read when the driver has died
        with STARTING:
            self.process = subprocess.Popen(
                command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.errors
            )
            eventually("the driver has started", self.is_idle, within=90)
        self.request, self.unread, self.last_call_seconds = None, b"", 0

    def is_idle(self):
        """Whether none of its threads runs or waits for a disk."""
        with suppress(OSError):  # A thread has just ended.
            stats = [task.joinpath("stat").read_text() for task in Path(f"/proc/{self.process.pid}/task").iterdir()]
            return not any(stat.rpartition(") ")[2][0] in "RD" for stat in stats)
        return False

    def __call__(self, op, **request):
        """Does something, and returns what came of it."""
        begun = time.monotonic()
        self.begin(op, **request)
        answer = self.answer()
        self.last_call_seconds = time.monotonic() - begun
        return answer

    def begin(self, op, **request):
        self.request = {"op": op, **request}
        try:
            self.process.stdin.write(json.dumps(self.request).encode() + b"\n")
            self.process.stdin.flush()
        except BrokenPipeError:
            raise self.died() from None

    def answer(self, within=90):
        give_up = time.monotonic() + within
        while b"\n" not in self.unread:
            if not readable(self.process.stdout, within=give_up - time.monotonic()):
                raise Unexpected(f"expected an answer to {shorten(self.request)} within {within} s; none came")
            more = os.read(self.process.stdout.fileno(), 1 << 16)
            if not more:
                raise self.died()
            self.unread += more
        line, self.unread = self.unread.split(b"\n", 1)
        answer = json.loads(line, object_hook=Answer)
        if "error" in answer and (answer["error"] not in ERRORS or not answer.get("message")):
            raise Unexpected(f"expected an error of a known kind, with a message; came {shorten(answer)}")
        return answer

    def threads(self):
        return len(os.listdir(f"/proc/{self.process.pid}/task"))

    def stop(self):
        """No guard of it renews until it goes on, and it does not see time pass."""
        self.process.send_signal(signal.SIGSTOP)

    def go_on(self):
        self.process.send_signal(signal.SIGCONT)

    def end(self):
        """A program can end although it holds locks."""
        self.process.stdin.close()
        try:
            if self.process.wait(timeout=20):
                raise self.died()
        except subprocess.TimeoutExpired:
            raise Unexpected("expected the driver to end with its input; it still runs") from None
        finally:
            self.kill()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def last_words_without_client(self):
        self.process.stdin.close()
        return self.last_words()

    def died(self):
        last_words = self.last_words()[-400:]
        ended = f"the driver ended with {self.process.returncode}: {last_words}"
        return Unexpected(f"expected an answer to {shorten(self.request)}; {ended}")

    def last_words(self):
        """What it said to people before it ended."""
        self.process.wait()
        return self.said()

    def said(self):
        """Its stderr so far."""
        return os.pread(self.errors.fileno(), 1 << 20, 0).decode(errors="replace").strip()
