"""A real MySQL server."""

import getpass
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.expect import PATIENCE, eventually
from tests.support.tools import Conda

MYSQL = Conda("mysql-server=9.6.0")


@contextmanager
def real_mysql() -> Iterator[Path]:
    """Gives the socket of a server with the empty database `test`, for `root` without a password. It has no TCP port."""
    # Pytest's folders may be too long for the path of a socket.
    with tempfile.TemporaryDirectory(prefix="lockstead-mysql-") as temporary:
        folder = Path(temporary)
        mysqld = [MYSQL.folder / "bin/mysqld", "--no-defaults", f"--user={getpass.getuser()}"]
        mysqld += [f"--datadir={folder}/data", f"--tmpdir={folder}", "--innodb-flush-method=nosync", "--skip-log-bin"]
        subprocess.run([*mysqld, "--initialize-insecure"], check=True, timeout=5 * PATIENCE)

        log = folder / "log"
        socket = folder / "socket"
        setup = folder / "setup.sql"
        setup.write_text("CREATE DATABASE test;\n")
        command = [*mysqld, "--skip-networking", "--mysqlx=OFF", f"--socket={socket}", f"--init-file={setup}"]
        with log.open("w") as output, subprocess.Popen(command, stderr=output) as server:
            try:
                eventually("MySQL is ready", lambda: "ready for connections" in log.read_text(), within=PATIENCE)
                yield socket
            finally:
                server.kill()
                print(log.read_text())
