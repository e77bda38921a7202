"""The jars that tests need: libraries, and the Java client."""

import os
import shutil
import subprocess
from pathlib import Path

from tests.support.tools import Fetched, call


class MavenProfile(Fetched):
    """The libraries of one profile in the `POM` that a subclass names."""

    POM: Path

    def version(self) -> object:
        return self.packages, self.POM.read_text()

    def fetch(self, folder: Path) -> None:
        [profile] = self.packages
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"
        options = "--batch-mode", "--quiet", "--file", self.POM, "--activate-profiles", profile
        call("mvn", *options, goal, f"-DoutputDirectory={folder}")

    def provide(self) -> dict[str, str]:
        return {"CLASSPATH": f"{self.folder}/*"}


def build_client(source: Path, project: Path) -> Path:
    """Builds in a copy at `project`, and returns the jar that users get."""
    shutil.copytree(source, project, ignore=shutil.ignore_patterns("target"))
    skips = "-Dmaven.test.skip", "-Dmaven.javadoc.skip", "-Dmaven.source.skip"
    quick = {"MAVEN_OPTS": "-XX:TieredStopAtLevel=1", **os.environ}
    subprocess.run(["mvn", "--batch-mode", "--quiet", *skips, "package"], cwd=project, env=quick, check=True)
    return next(project.glob("target/lockstead-*.jar"))
