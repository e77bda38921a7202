"""The libraries under test. The versions for Java are in java/pom.xml, and those for Go in go/go.mod."""

from pathlib import Path

from tests.support.maven import MavenProfile
from tests.support.tools import PYTEST, Debian, Npm, Pypi, call

HERE = Path(__file__).parent


class WithOwnTests(Pypi):
    """A library in an environment of its own, with the folder `tests` of its source package."""

    def __init__(self, library: str, *requirements: str) -> None:
        super().__init__(library, *requirements, *PYTEST.packages)

    def fetch(self, folder: Path) -> None:
        super().fetch(folder)
        library = self.packages[0]
        self.pip(folder, "download", "--dest", folder, "--no-deps", "--no-binary", library.split("==")[0], library)
        [source] = folder.glob("*.tar.gz")
        only_tests = "--wildcards", "--no-wildcards-match-slash", "*/tests"
        call("tar", "--extract", "--file", source, "--strip-components=1", *only_tests, folder=folder)


class Jars(MavenProfile):
    POM = HERE / "java/pom.xml"


REDIS_PY = WithOwnTests("redis==8.2.1", "pytest-asyncio==1.5.0", "pytest-rerunfailures==16.7")
POTTERY = WithOwnTests("pottery==3.0.1", "redis==5.2.1", "pytest-asyncio==1.5.0", "pytest-rerunfailures==16.7")
PYTHON_REDIS_LOCK = WithOwnTests("python-redis-lock==4.0.1", "redis==8.2.1", "process-tests==3.0.0")
REDLOCK = Npm("redlock@5.0.0-beta.2", "ioredis@5.9.2")
LARAVEL = Debian(
    "/usr/share/php/Illuminate/Cache=php-illuminate-cache",
    "/usr/share/php/Illuminate/Redis=php-illuminate-redis",
    "/usr/share/php/Predis=php-predis",
    "/usr/share/doc/php-redis=php-redis",
)
