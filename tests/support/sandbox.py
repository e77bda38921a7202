"""Namespaces for a test that makes mounts and networks, and starts hosts or containers in them. They need root.

The kernel removes all of it with the namespaces, even if pytest is killed.
"""

import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from tests.support.namespaces import private_network
from tests.support.tools import AS_ROOT, Debian

SANDBOX_TOOLS = AS_ROOT, Debian("ip=iproute2", "mount")


class Sandbox:
    """A PID namespace. Its first process waits for the end of a pipe from this one, and takes all others with it."""

    def __init__(self) -> None:
        with returning_to("pid"):
            os.unshare(os.CLONE_NEWPID)
            self._first = subprocess.Popen(["cat"], stdin=subprocess.PIPE, start_new_session=True)
        self._started: list[subprocess.Popen] = []

    def start(self, *command: object, **options) -> subprocess.Popen:
        """Starts a process that ends with the sandbox, as do all its descendants. The options are those of `Popen`."""
        options.setdefault("stdin", subprocess.DEVNULL)
        # A thread can start no other thread while its children go to another PID namespace. So it doesn't stay there.
        with returning_to("pid"), open(f"/proc/{self._first.pid}/ns/pid") as namespace:
            os.setns(namespace)
            process = subprocess.Popen([str(word) for word in command], **options)
        self._started.append(process)
        return process

    def close(self) -> None:
        self._first.stdin.close()
        # The first process ends only after all others have been reaped.
        for process in self._started:
            process.wait(60)
        self._first.wait(60)


@contextmanager
def sandboxed() -> Iterator[Sandbox]:
    """Gives mounts and a network of their own to this thread, and to the threads and processes that it starts."""
    with private_network(), private_mounts(), closing(Sandbox()) as sandbox:
        yield sandbox


@contextmanager
def private_mounts() -> Iterator[None]:
    with ExitStack() as stack:
        # To enter a mount namespace resets the working directory, so no other thread may share that directory then.
        stack.callback(os.chdir, Path.cwd())
        stack.enter_context(returning_to("mnt"))
        stack.callback(os.unshare, os.CLONE_FS)
        os.unshare(os.CLONE_NEWNS)
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        yield


@contextmanager
def returning_to(kind: str) -> Iterator[None]:
    """After the block, this thread is back in its present namespace of that kind."""
    with open(f"/proc/thread-self/ns/{kind}") as namespace:
        try:
            yield
        finally:
            os.setns(namespace)
