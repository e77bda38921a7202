"""The packages for arm64, built on x86-64. Their program runs under qemu-user."""

import pytest

from tests.deploy.packages import notices
from tests.deploy.packages.support import check, run
from tests.support.cluster import Cluster
from tests.support.packaging import CROSS_TOOLS, IMAGE_TOOLS, make_release
from tests.support.tools import AS_ROOT, PYTHON_PACKAGES, Rustup

RUST_TARGET = "aarch64-unknown-linux-gnu"
RUST = Rustup(f"rust-std-{RUST_TARGET}")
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
