"""The command that exec runs. It connects to the test, and does only what it is told, so the test needs no sleeps.

Each order is one line, and so is its response. The process ends if the test closes the connection.
"""

import os
import signal
import socket
from pathlib import Path

# These stay pending until the test asks for them, so none is missed.
SIGNALS = {
    signal.SIGTERM,
    signal.SIGINT,
    signal.SIGQUIT,
    signal.SIGHUP,
    signal.SIGUSR1,
    signal.SIGUSR2,
    signal.SIGWINCH,
}


def serve():
    connection = socket.socket(socket.AF_UNIX)
    connection.connect("socket")
    connection.sendall(f"{os.environ['LOCKSTEAD_FENCE']} {os.environ['LOCKSTEAD_NAME']}\n".encode())
    for line in connection.makefile():
        connection.sendall(f"{obey(line.split(), connection)}\n".encode())
    os._exit(1)


def obey(order, connection):
    match order:
        case ["read-all"]:
            return b"".join(iter(lambda: os.read(0, 4096), b"")).hex()
        case ["read-line"]:
            return os.read(0, 4096).hex()
        case ["signals"]:
            return " ".join(pending.name for pending in signal.sigpending())
        case ["start", kind, name]:
            if os.fork() == 0:
                os.close(connection.detach())
                become(kind, name)
        case ["exit-at-sigterm"]:
            # Exit code 0 invites a false success.
            signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
            signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})
        case ["exit", code]:
            os._exit(int(code))
        case ["die"]:
            os.kill(os.getpid(), signal.SIGKILL)
    return ""


def become(kind, name):
    Path("/proc/self/comm").write_text(name)
    if kind != "child":
        os.setsid()
        os.closerange(3, 1024)
    serve()


signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
serve()
