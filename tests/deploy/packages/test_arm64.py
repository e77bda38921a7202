"""The packages for arm64, built on x86-64. Their program runs under qemu-user."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.deploy.packages import notices
from tests.deploy.packages.support import check, run
from tests.support.cluster import Cluster
from tests.support.packaging import CROSS_TOOLS, IMAGE_TOOLS, make_release
from tests.support.product import under_test
from tests.support.tools import AS_ROOT, PYTHON_PACKAGES, Fetched, call

RUST_TARGET = "aarch64-unknown-linux-gnu"


class RustForArm64(Fetched):
    """Debian's Rust, for a machine whose own Rust lacks the target.

    The packages are only unpacked, and apt gets package lists of its own, so that arm64 need not be added to the
    machine's architectures.
    """

    def provide(self) -> dict[str, str]:
        asking = "rustc", "--print", "target-libdir", "--target", RUST_TARGET
        if Path(subprocess.check_output(asking, cwd=under_test().tree, text=True).strip()).is_dir():
            return {}
        return {"PATH": f"{self.folder}/usr/bin", "LD_LIBRARY_PATH": f"{self.folder}/usr/lib/x86_64-linux-gnu"}

    def version(self) -> object:
        return self.packages, Path("/etc/os-release").read_text()

    def fetch(self, folder: Path) -> None:
        apt = folder / "apt"
        (apt / "partial").mkdir(parents=True)
        settings = "APT::Architectures::=arm64", f"Dir::State::Lists={apt}", f"Dir::Cache={apt}", "Acquire::Retries=3"
        options = [f"--option={setting}" for setting in settings]

        def dependency(package: str, prefix: str) -> str:
            return re.search(rf"Depends: ({prefix}\S+)", run("apt-cache", *options, "depends", package, LC_ALL="C"))[1]

        call("apt-get", *options, "-qq", "update")
        # The names of the compiler's libraries change with its version.
        library = dependency("libstd-rust-web-dev", "libstd-rust")
        libraries = library, f"{library}:arm64", dependency(library, "libllvm")
        call("apt-get", *options, "-qq", "download", *self.packages, *libraries, folder=apt)
        for package in apt.glob("*.deb"):
            call("dpkg-deb", "--extract", package, folder)
        shutil.rmtree(apt)


RUST = RustForArm64("rustc-web", "libstd-rust-web-dev", "libstd-rust-web-dev:arm64")
pytestmark = [pytest.mark.full, pytest.mark.needs(AS_ROOT, CROSS_TOOLS, *IMAGE_TOOLS, PYTHON_PACKAGES, RUST)]


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    folder = tmp_path_factory.mktemp("arm64")
    make_release(folder, "--arch", "arm64", "tarball", "deb", "wheel", "image")
    return folder


def test_each_package_has_all_notices(files, tmp_path):
    notices.check_complete(notices.packed_notices(files, "arm64", tmp_path), RUST_TARGET)


def test_three_nodes_keep_a_lock_through_a_failover(files, tmp_path):
    """With TLS, because ring has assembly of its own for each CPU."""
    run("tar", "-xzf", *files.glob("*-linux-arm64.tar.gz"), "--strip-components=1", cwd=tmp_path)
    program = tmp_path / "lockstead"
    emulated = tmp_path / "emulated"
    emulated.write_text(f'#!/bin/sh\nexec qemu-aarch64 "{program}" "$@"\n')
    emulated.chmod(0o755)
    with Cluster(3, emulated, tmp_path / "cluster", speaks_tls=True) as cluster:
        held = cluster.hold("before")
        cluster.leader().kill()
        check(cluster.hold("after")["fence"] > held["fence"], "a new leader grants a higher fencing token")
        check(cluster.get("before")["fences"] == [held["fence"]], "the lock outlasts its leader")
