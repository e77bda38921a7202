"""OpenTofu with one small configuration, and a server for its state."""

import os
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.support.expect import eventually

# The resource needs no provider, and changes in every run.
CONFIGURATION = """
terraform {
  backend "http" {
    SETTINGS
  }
}
resource "terraform_data" "example" {
  input = uuid()
}
"""


class StateServer(ThreadingHTTPServer):
    """Keeps one state, and knows nothing of locks."""

    class Handler(BaseHTTPRequestHandler):
        server: StateServer

        def do_GET(self) -> None:
            self.answer(self.server.state)

        def do_POST(self) -> None:
            self.server.state = self.rfile.read(int(self.headers["content-length"]))
            self.answer(b"")

        def answer(self, body: bytes) -> None:
            self.server.credentials.add(self.headers["authorization"])
            self.send_response(200)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/state"
        self.state = b""
        self.credentials: set[str | None] = set()
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()


class Run:
    """One process of `tofu`."""

    def __init__(self, words: list[str], environment: dict[str, str], log: Path) -> None:
        self.log = log
        with log.open("wb") as output:
            self.process = subprocess.Popen(
                ["tofu", *words], cwd=log.parent, env=environment, stdin=subprocess.PIPE, stdout=output, stderr=output
            )

    @property
    def output(self) -> str:
        """On one line, because `tofu` wraps its messages."""
        return " ".join(self.log.read_text().split())

    def succeeds(self) -> None:
        """Approves the plan if `tofu` asks, and waits for the end."""
        self.process.communicate(b"yes\n", timeout=60)
        assert self.process.returncode == 0, self.output

    def fails(self, *parts: str) -> None:
        """The same, but it must fail and print these parts."""
        self.process.communicate(b"yes\n", timeout=60)
        assert self.process.returncode == 1, self.output
        for part in parts:
            assert part in self.output, self.output

    def kill(self) -> None:
        self.process.kill()
        self.process.communicate()


class Tofu:
    """A working directory. A keyword argument is a setting of the backend, and `lock` is both addresses of the lock."""

    def __init__(self, folder: Path, lock: str) -> None:
        self.folder, self.lock, self.server = folder, lock, StateServer()
        self.runs: list[Run] = []
        self.configure()

    def configure(self, **settings: str) -> None:
        """Writes the configuration, with these settings in its `backend` block."""
        block = "\n".join(f'{name} = "{value}"' for name, value in settings.items())
        (self.folder / "main.tf").write_text(CONFIGURATION.replace("SETTINGS", block))

    def start(self, command: str, *words: str, lock: str = "", **settings: str) -> Run:
        lock = lock or self.lock
        settings = {"address": self.server.url, "lock_address": lock, "unlock_address": lock} | settings
        environment = {f"TF_HTTP_{name.upper()}": value for name, value in settings.items()}
        environment |= {"PATH": os.environ["PATH"], "HOME": str(self.folder), "CHECKPOINT_DISABLE": "1"}
        self.runs.append(Run([command, "-no-color", *words], environment, self.folder / f"{len(self.runs)}.log"))
        return self.runs[-1]

    def hold(self, **settings: str) -> Run:
        """Starts an `apply`, which holds the lock while it waits for approval."""
        run = self.start("apply", **settings)
        eventually("tofu asks", lambda: "Enter a value" in run.output or run.process.poll() is not None, within=60)
        assert run.process.poll() is None, run.output
        return run

    def close(self) -> None:
        for run in self.runs:
            if run.process.poll() is None:
                run.kill()
        self.server.shutdown()
        self.server.server_close()
