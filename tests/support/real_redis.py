"""A real Redis server."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.expect import eventually
from tests.support.ports import LOOPBACK, free_port
from tests.support.tools import Debian

# The server is `redis-check-rdb` under another name. Its own package would start one at boot.
REDIS_TOOLS = Debian("redis-check-rdb=redis-tools", "redis-cli=redis-tools")


@contextmanager
def real_redis(folder: Path) -> Iterator[int]:
    """Gives the port of an empty server on loopback."""
    program = folder / "redis-server"
    program.symlink_to(shutil.which("redis-check-rdb"))
    log = folder / "redis.log"
    log.touch()
    port = free_port()
    options = ["--bind", LOOPBACK, "--port", str(port), "--save", "", "--dir", folder, "--logfile", log]
    with subprocess.Popen([program, *options]) as server:
        try:
            eventually("Redis is ready", lambda: "Ready to accept connections" in log.read_text(), within=60)
            yield port
        finally:
            server.kill()
