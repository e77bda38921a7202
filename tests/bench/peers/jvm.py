"""The Java program `HandOver`: how to build it, start it and talk to it."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.bench.common import RunError, output
from tests.bench.peers.crowd import Target
from tests.support.product import under_test

HERE = Path(__file__).resolve().parent


def build(work: Path) -> list[str]:
    """Builds it with this tree's client, and returns its command."""
    client, libraries = work / "client", work / "libraries"
    shutil.copytree(under_test().clients / "java", client, ignore=shutil.ignore_patterns("target"))
    maven = "mvn", "--batch-mode", "--quiet", "--file"
    output(*maven, client, "-Dmaven.test.skip", "-Dmaven.javadoc.skip", "-Dmaven.source.skip", "package")
    output(*maven, HERE / "java", f"-DoutputDirectory={libraries}", "dependency:copy-dependencies")
    path = ":".join(map(str, [*client.glob("target/lockstead-*.jar"), *libraries.iterdir(), work]))
    output("javac", "-cp", path, "-d", work, HERE / "java/HandOver.java")
    return ["java", "-cp", path, "HandOver"]


@contextmanager
def contenders(command: list[str], at: Target) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(
        [*command, at.system, at.addresses],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env=at.environment,
    ) as child:
        try:
            yield child
        finally:
            child.kill()


def rate(child: subprocess.Popen[str], count: int, seconds: int) -> float:
    """Lets so many contenders pass one lock around, and returns the hand-overs per second."""
    print(count, seconds, file=child.stdin, flush=True)
    if not child.stdout or not (line := child.stdout.readline()):
        raise RunError(f"HandOver failed with exit code {child.wait()}")
    return float(line)
