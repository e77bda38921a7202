"""The Java client, installed by each of its lines in the docs, runs the examples of its README."""

import os
import re
import shutil
import zipfile

import pytest

from tests.deploy.packages.support import RELEASE_MARKS, SOURCES, check, run, shell
from tests.support.cache import CACHE, exclusively

pytestmark = RELEASE_MARKS

# Not the user's repository. It is kept between runs, so that Maven's plugins are fetched once.
REPOSITORY = CACHE / "maven-for-packages"
POM = """<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>test</groupId><artifactId>app</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>lockstead</groupId><artifactId>lockstead</artifactId><version>%s</version></dependency>
  </dependencies>
</project>
"""
PROGRAM = """%s
public class Example {
  static void stopWork() {}
  static void save(long fence) { System.out.println("worked"); }
  public static void main(String[] arguments) throws Exception { %s }
}
"""
COPY_LIBRARIES = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DoutputDirectory=libraries"
# The files that each jar must have, by the end of the jar's name.
CONTENTS = {
    ".jar": ["META-INF/LICENSE", "META-INF/NOTICE", "META-INF/FastDoubleParser-LICENSE"],
    "-sources.jar": ["lockstead/LocksteadClient.java"],
    "-javadoc.jar": ["index.html", "lockstead/lockstead/LocksteadClient.html"],
}


@pytest.fixture
def repository():
    """Maven's repository without the client, for this test alone."""
    with exclusively(REPOSITORY.name):
        shutil.rmtree(REPOSITORY / "lockstead", ignore_errors=True)
        yield REPOSITORY


@pytest.mark.parametrize("source", SOURCES)
def test_the_installed_client_runs_its_examples(source, release, app, repository):
    options = f"{os.environ.get('MAVEN_OPTS', '')} -Dmaven.repo.local={repository}"
    environment = release.variables | {"MAVEN_OPTS": options}
    shell(release.commands(*SOURCES[source], "Java"), app, **environment)
    (app / "pom.xml").write_text(POM % release.version)
    shell([f"mvn --batch-mode --quiet {COPY_LIBRARIES}"], app, **environment)
    libraries = sorted(jar.name.split("-")[0] for jar in (app / "libraries").iterdir())
    check(libraries == ["jspecify", "lockstead"], "an application gets no other library", libraries)

    readme = (release.copy / "crates/clients/java/README.md").read_text()
    blocks = re.findall(r"```java\n((?:import [^\n]*\n)+)(.*?)```", readme, re.DOTALL)
    examples = [(imports, body) for imports, body in blocks if "save(" in body]
    check(examples, "the README has examples that take a lock")
    for example in examples:
        (app / "Example.java").write_text(PROGRAM % example)
        said = run("java", "-cp", "libraries/*", "Example.java", cwd=app, **environment)
        check(said == "worked\n", f"this example works: {example[1]}", said)


def test_the_jars_have_their_files_and_no_foreign_class(release):
    """Only the client's own packages are in its jar, so no class can clash with an application's."""
    for ending, needed in CONTENTS.items():
        with zipfile.ZipFile(release.files / f"lockstead-{release.version}{ending}") as jar:
            names = jar.namelist()
        check(set(needed) <= set(names), f"the {ending} has {needed}")
        foreign = [name for name in names if name.endswith(".class") and not name.startswith("lockstead/")]
        check(not foreign, "all classes are below lockstead/", foreign)
