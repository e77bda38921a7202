"""The network of a test, and the packages for its hosts."""

import os
from collections.abc import Iterator
from contextlib import chdir
from pathlib import Path

import pytest

from tests.deploy.hosts.machines import Network, new_network
from tests.support.commands import run
from tests.support.product import LAST_RELEASE, Product, under_test

# deploy/release takes only a static program, which would need a long build. So this stands in for its `prepare_program`.
PACK = """
umask 022
source deploy/packaging/program.bash
arch=$(this_arch) made=$work program=$work/lockstead share=$work/share notices=$work/THIRD-PARTY-NOTICES
strip -o "$program" "$built"
version=$("$program" --version | cut -d' ' -f2)
mkdir -p "$share"/{man/man1,zsh/site-functions}
"$program" man "$share/man/man1" >/dev/null
touch "$notices"
DPKG_DEB_COMPRESSOR_LEVEL=1 make_deb
"""


@pytest.fixture
def network(program: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Network]:
    with new_network(tmp_path) as network, chdir(tmp_path):
        network.use(program)
        monkeypatch.setenv("PATH", str(network.programs), prepend=os.pathsep)
        yield network
    # pytest shows this only if the test has failed.
    for log in sorted(tmp_path.glob("*/node.log")):
        print(f"--- {log.parent.name}", *log.read_text().splitlines()[-15:], sep="\n")


@pytest.fixture(scope="session")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return pack(under_test(), tmp_path_factory.mktemp("package"))


@pytest.fixture(scope="session")
def last_package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return pack(LAST_RELEASE, tmp_path_factory.mktemp("last-package"))


def pack(product: Product, folder: Path) -> Path:
    """Makes a .deb with the product's own packaging code, scripts and unit."""
    run("bash", "-euo", "pipefail", "-c", PACK, cwd=product.tree, env={"work": folder, "built": product.program})
    [deb] = folder.glob("*.deb")
    return deb
