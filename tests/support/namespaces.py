"""A private network, for tests that need fixed ports or addresses. It needs root."""

import fcntl
import os
import signal
import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from tests.support import ports
from tests.support.expect import eventually

# From Linux's headers.
SIOCSIFFLAGS = 0x8914
IFF_UP = 1
THREADS_NAMESPACE = "/proc/thread-self/ns/net"


@contextmanager
def private_network() -> Iterator[None]:
    """Moves the calling thread into a new network namespace, which has only loopback.

    The threads and processes that it starts there stay there, and the processes are killed at the end. No registry can be
    reached, so fetch and build first. For the same reason, a fixture that uses this should last for one test only.
    """
    with open(THREADS_NAMESPACE, "rb") as outer, ExitStack() as ends:
        os.unshare(os.CLONE_NEWNET)
        ends.callback(os.setns, outer, os.CLONE_NEWNET)
        ends.enter_context(ports.separate_ports())
        private = os.readlink(THREADS_NAMESPACE)
        ends.callback(eventually, "the private network's processes end", lambda: not kill_processes_in(private))

        proxies = {name: os.environ.pop(name) for name in list(os.environ) if name.lower().endswith("_proxy")}
        ends.callback(os.environ.update, proxies)
        with socket.socket() as control:
            fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
        yield


def kill_processes_in(namespace: str) -> list[int]:
    """Kills all but this one, and returns their pids. A process that has ended is in no namespace."""
    killed = []
    for process in Path("/proc").glob("[0-9]*"):
        pid = int(process.name)
        with suppress(FileNotFoundError, PermissionError, ProcessLookupError):
            if pid != os.getpid() and os.readlink(process / "ns/net") == namespace:
                os.kill(pid, signal.SIGKILL)
                killed.append(pid)
    return killed
