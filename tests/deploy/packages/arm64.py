"""Builds the packages for arm64, and founds a cluster with their program under qemu-user. Run it by .ci/arm64."""

import subprocess
import sys
import tempfile
from pathlib import Path

from tests.deploy.packages import notices
from tests.support.cluster import Cluster
from tests.deploy.packages.support import ROOT, check


def keeps_a_lock(program, folder):
    """With TLS, because ring has assembly of its own for each CPU."""
    emulated = folder / "emulated"
    emulated.write_text(f'#!/bin/sh\nexec qemu-aarch64 "{program}" "$@"\n')
    emulated.chmod(0o755)
    cluster = Cluster(3, emulated, folder / "cluster", speaks_tls=True)
    try:
        held = cluster.hold("before")
        cluster.leader().kill()
        check(cluster.hold("after")["fence"] > held["fence"], "a new leader grants a higher fencing token")
        check(cluster.get("before")["fences"] == [held["fence"]], "the lock outlasts its leader")
    finally:
        cluster.end()


def main(*options):
    with tempfile.TemporaryDirectory(prefix="lockstead-arm64-") as temporary:
        folder = Path(temporary)
        release = ROOT / "deploy/release", "--out", folder / "files", "--arch", "arm64", *options
        subprocess.run([*release, "tarball", "deb", "wheel", "image"], check=True)
        notices.check_complete(notices.packed_notices(folder / "files", "arm64", folder), "aarch64-unknown-linux-gnu")
        keeps_a_lock(folder / "lockstead", folder)
    print("arm64: the packages have their notices, and three nodes kept a lock through a failover")


if __name__ == "__main__":
    main(*sys.argv[1:])
