"""The application servers: how each is started, asked and reloaded."""

import os
import shutil
import signal
import subprocess
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from tests.clients.jvm.frameworks import JVM, SPRING_BOOT
from tests.support.commands import run
from tests.support.expect import PATIENCE
from tests.support.maven import build_client
from tests.support.ports import LOOPBACK, free_port
from tests.support.product import under_test
from tests.support.real_redis import REDIS_TOOLS
from tests.support.tools import GO, JAVA, NODE, PHP, RUBY, Debian, Pypi, Unpacked

APPS = Path(__file__).parent / "apps"
PYTHON_SERVERS = Pypi("gunicorn==27.0.1", "gevent==26.9.0", "uvicorn==0.59.1", "uvloop==0.24.0", "celery[redis]==5.7.0")
TOOLS = (
    *(GO, JAVA, NODE, PHP, RUBY, REDIS_TOOLS, SPRING_BOOT),
    Debian("puma", "cgi-fcgi=libfcgi-bin"),
    Unpacked("php8.2-fpm"),
    PYTHON_SERVERS,
)
FPM_CONFIGURATION = """
error_log = /dev/stderr
process_control_timeout = 30
[www]
listen = 127.0.0.1:${PORT}
clear_env = no
pm = static
pm.max_children = 4
"""


class Server:
    """It runs in a `with` block. `{port}` in its command is its port. Without a signal for a reload, it is restarted."""

    exit_code = 0

    def __init__(self, name, command, reloads_at=None, port=None):
        self.name = name
        self.port = port or free_port()
        self.command = [str(word).replace("{port}", str(self.port)) for word in command]
        self.reloads_at = reloads_at

    def __enter__(self):
        variables = os.environ | {"SERVER": self.name, "PORT": str(self.port)}
        self.process = subprocess.Popen(self.command, env=variables, stdin=subprocess.DEVNULL, process_group=0)
        return self

    def __exit__(self, *_):
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def reload(self):
        if self.reloads_at:
            self.process.send_signal(self.reloads_at)
        else:
            self.process.terminate()
            assert self.process.wait(PATIENCE) == self.exit_code, self.name
            self.__enter__()

    def ask(self, query):
        """A server may refuse a request while it starts. What it has done is in the journal."""
        with suppress(OSError, HTTPException), closing(HTTPConnection(LOOPBACK, self.port, 2 * PATIENCE)) as connection:
            connection.request("GET", f"/?{query}")
            connection.getresponse().read()


class FastCgiServer(Server):
    def ask(self, query):
        request = {"REQUEST_METHOD": "GET", "SCRIPT_FILENAME": APPS / "index.php", "QUERY_STRING": query}
        command = [shutil.which("cgi-fcgi"), "-bind", "-connect", f"{LOOPBACK}:{self.port}"]
        subprocess.run(command, env=request, input=b"", capture_output=True, timeout=2 * PATIENCE, check=False)


class JavaServer(Server):
    exit_code = 128 + signal.SIGTERM


def gunicorn(name, *options):
    return Server(name, ["gunicorn", f"--bind={LOOPBACK}:{{port}}", "--workers=2", *options], signal.SIGHUP)


def all_servers(folder, celery_front):
    (folder / "fpm.conf").write_text(FPM_CONFIGURATION)
    # It has the extensions of the command line, since its own package is only unpacked.
    fpm = ["env", "PHP_INI_SCAN_DIR=/etc/php/8.2/cli/conf.d", "php-fpm8.2", "--nodaemonize", "--allow-to-run-as-root"]
    uvicorn = ["uvicorn", "--port={port}", "--workers=2", "--lifespan=off", "--no-access-log", "web:asgi"]
    celery = ["celery", "--quiet", "--app=tasks", "worker", "--concurrency=3", "--max-tasks-per-child=20"]
    return [
        gunicorn("gunicorn-threads", "--threads=4", "web:wsgi"),
        # As the configuration, it patches before gunicorn makes its queue of signals. Only then do the parent's greenlets run.
        gunicorn("gunicorn-gevent", "--worker-class=gevent", "--config=python:green", "--preload", "green:wsgi"),
        Server("uvicorn", uvicorn, signal.SIGHUP),
        Server("celery", celery, port=celery_front.port),
        Server("puma", ["puma", "--config", APPS / "puma.rb"], signal.SIGUSR2),
        FastCgiServer("php-fpm", [*fpm, "--fpm-config", folder / "fpm.conf"], signal.SIGUSR2),
        Server("node", ["node", APPS / "server.mjs"]),
        Server("go", [build_go_server(folder)]),
        JavaServer("spring-boot", build_spring_boot(folder)),
    ]


def build_go_server(folder):
    shutil.copy(APPS / "server.go", folder)
    client = under_test().clients / "go"
    (folder / "go.mod").write_text(f'module app\ngo 1.27\nrequire lockstead v0.0.0\nreplace lockstead => "{client}"\n')
    run("go", "build", "-o", "go-server", cwd=folder)
    return folder / "go-server"


def build_spring_boot(folder):
    jar = build_client(under_test().clients / "java", folder / "java-client")
    path = "--class-path", f"{jar}:{folder}/classes:{SPRING_BOOT.folder}/*"
    run("javac", "-proc:none", *path, "-d", folder / "classes", APPS / "Boot.java")
    return [*JVM, *path, "Boot", f"--server.address={LOOPBACK}", "--server.port={port}", "--logging.level.root=warn"]
