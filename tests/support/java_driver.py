"""The build of Java's driver, with an archive of its classes that makes each start cheaper."""

import json
import os
import shutil
import subprocess
from pathlib import Path

from tests.support.cluster import Cluster
from tests.support.maven import build_client
from tests.support.ports import free_port

# Little compiling, no threads for the collector, and no files in /tmp. The JVM's own warnings would go to stdout.
JAVA = (
    *("java", "-XX:TieredStopAtLevel=1", "-XX:CompileThresholdScaling=10"),
    *("-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xlog:disable"),
)
# The classes that these load are in the archive.
TRAINING = [
    {"op": "lock", "name": "a", "ttl": 1, "labels": {"why": "training"}},
    {"op": "lock", "name": "b", "ttl": 1, "owner": "me"},
    {"op": "lost", "name": "a", "within": 0.5},
    {"op": "acquire", "name": "a", "wait": 0.1},
    {"op": "cancel", "name": "a", "wait": 9, "after": 0.1},
    {"op": "with", "name": "c", "work": 0, "keep": 9},
    {"op": "with", "name": "d", "work": 0, "schedule": "@yearly"},
    {"op": "list", "prefix": ""},
    {"op": "watch", "name": "a"},
    {"op": "next"},
    {"op": "unlock", "name": "a"},
]


def build(client: Path, binary: Path, folder: Path) -> list[str | Path]:
    """Returns the driver's command. It runs the jar that users get."""
    project, jar, archive = folder / "java-client", folder / "java-driver.jar", folder / "java-driver.jsa"
    shutil.copy(build_client(client, project), jar)
    source = "src/test/java/lockstead/ConformanceDriver.java"
    # JSpecify is not on the class path, which also shows that the client runs without it.
    subprocess.run(["javac", "-nowarn", "--class-path", jar, "-d", "driver", source], cwd=project, check=True)
    main = "--main-class", "lockstead.ConformanceDriver"
    subprocess.run(["jar", "--update", "--file", jar, *main, "-C", project / "driver", "."], check=True)
    train([*JAVA, f"-XX:ArchiveClassesAtExit={archive}", "-jar", jar], binary, folder)
    return [*JAVA, f"-XX:SharedArchiveFile={archive}", "-jar", jar]


def train(command: list[str | Path], binary: Path, folder: Path) -> None:
    cluster = Cluster(1, binary, folder / "java-training", speaks_tls=True)
    try:
        environment = os.environ | {
            "LOCKSTEAD_ENDPOINTS": f"https://127.0.0.1:{free_port()},{cluster.endpoints}",
            "LOCKSTEAD_CA": str(cluster.certificates.ca),
            "LOCKSTEAD_KEY": cluster.certificates.new_key(cluster.endpoints, "training", "acquire:*"),
        }
        lines = "".join(json.dumps(request) + "\n" for request in TRAINING)
        # Its answers don't matter: the cases judge the client.
        subprocess.run(command, env=environment, input=lines, text=True, capture_output=True, check=False)
    finally:
        cluster.end()
