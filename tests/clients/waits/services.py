"""The build and the start of each language's service."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.support.driver import Driver
from tests.support.java_driver import JAVA
from tests.support.languages import TOOLS
from tests.support.maven import build_client
from tests.support.product import under_test
from tests.support.tools import variables_for

HERE = Path(__file__).parent

Command = list[str | Path]


def command_of(language: str, folder: Path) -> Command:
    """Go's and Java's services are built in the folder first."""
    clients = under_test().clients
    variables = os.environ | variables_for(TOOLS[language].tools)
    python: Command = ["env", f"PYTHONPATH={clients / 'python'}", sys.executable, "-B", HERE / "service.py"]
    match language:
        case "go":
            module = f'module app\ngo 1.27\nrequire lockstead v0.0.0\nreplace lockstead => "{clients / "go"}"\n'
            (folder / "go.mod").write_text(module)
            build: Command = ["go", "build", "-o", folder / "service", HERE / "service.go"]
            subprocess.run(build, cwd=folder, env=variables, check=True)
            return [folder / "service"]
        case "java":
            jar = build_client(clients / "java", folder / "client")
            subprocess.run(["javac", "-nowarn", "--class-path", jar, "-d", folder, HERE / "Service.java"], check=True)
            return [*JAVA, "--class-path", f"{jar}:{folder}", "Service"]
        case "node":
            return ["node", HERE / "service.mjs", clients / "node"]
        case "php":
            return ["php", "-d", f"auto_prepend_file={clients / 'php/autoload.php'}", HERE / "service.php"]
        case "python":
            return python
        case "asyncio":
            return [*python, "--async"]
        case "ruby":
            return ["ruby", "--disable-gems", "-I", clients / "ruby/lib", HERE / "service.rb"]
        case "rust":
            return [under_test().program.parent / "examples/waits"]
    raise ValueError(f"{language} has no service")


@contextmanager
def started(command: Command, endpoints: str) -> Iterator[Driver]:
    """The service gets a process group of its own, because PHP's workers are processes."""
    service = Driver(["setsid", *command], endpoints)
    try:
        yield service
    except Exception as error:
        error.add_note(f"The stderr of a service: {service.said()[-1_000:]}")
        raise
    finally:
        with suppress(ProcessLookupError):
            os.killpg(service.process.pid, signal.SIGKILL)
        service.kill()
