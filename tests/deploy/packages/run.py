"""Builds a release, installs each of its files and each git URL line in an empty folder, and takes a lock with it.

Run it by .ci/packages, which installs the tools. The install commands are read from the docs.
"""

import argparse
import platform
import shutil
import subprocess
import sys
import tempfile
import time
import tomllib
from pathlib import Path

from tests.deploy.packages import clients
from tests.deploy.packages import containers
from tests.deploy.packages import java
from tests.deploy.packages import notices
from tests.deploy.packages import programs
from tests.deploy.packages import script
from tests.support.cluster import Cluster
from tests.support.expect import Unexpected
from tests.deploy.packages.support import ROOT, Release, commit_all, run

CHECKS = script.CHECKS | notices.CHECKS | clients.CHECKS | java.CHECKS | containers.CHECKS | programs.CHECKS


def copy_working_tree(copy):
    """The git URL lines can only install what is committed, so the copy commits what isn't yet."""
    run("git", "clone", "--quiet", "--no-checkout", ROOT, copy)
    run("git", "checkout", "--quiet", "-B", "main", cwd=copy)
    run("git", "rm", "--quiet", "-r", ".", cwd=copy)
    for name in run("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", cwd=ROOT).split("\0"):
        if (ROOT / name).is_file():
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, copy / name, follow_symlinks=False)
    commit_all(copy)


def build_release(folder, prebuilt):
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    arch = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    unpacked = f"lockstead-{version}-linux-{arch}"
    files, copy, repository = folder / "files", folder / "lockstead", folder / "lockstead.git"
    release = Release(files, version, arch, copy, repository, folder / unpacked / "lockstead")

    copy_working_tree(copy)
    # In the checkout, so that cargo can reuse its last build.
    options = ["--program", prebuilt] if prebuilt else []
    subprocess.run([ROOT / "deploy/release", "--out", files, *options], check=True)
    run(copy / "deploy/release", "--out", files, "branches")
    run("git", "clone", "--quiet", "--bare", copy, repository)
    script.push_branches(copy, **release.variables)
    run("tar", "-xzf", files / f"{unpacked}.tar.gz", cwd=folder)
    return release


def passes(name, release, app):
    began = time.monotonic()
    app.mkdir()
    try:
        CHECKS[name](release, app)
    except (Unexpected, OSError) as error:
        print(f"FAILED  {name}: {error}", flush=True)
        return False
    print(f"{time.monotonic() - began:4.0f} s  {name}", flush=True)
    return True


def main():
    parser = argparse.ArgumentParser(prog=".ci/packages", description=__doc__.splitlines()[0])
    parser.add_argument("checks", nargs="*", metavar="CHECK", help=f"a name, or how names begin: {', '.join(CHECKS)}")
    parser.add_argument("--program", type=Path, help="a static program to pack, instead of compiling one")
    args = parser.parse_args()
    for wanted in args.checks:
        if not any(name.startswith(wanted) for name in CHECKS):
            parser.error(f"no check begins with '{wanted}'")
    names = [name for name in CHECKS if name.startswith(tuple(args.checks or [""]))]

    with tempfile.TemporaryDirectory(prefix="lockstead-packages-") as temporary:
        folder = Path(temporary)
        try:
            release = build_release(folder, args.program)
        except (Unexpected, subprocess.CalledProcessError) as error:
            return f"packages: no release was built: {error}"
        cluster = Cluster(1, release.program, folder / "cluster")
        release.endpoints = cluster.endpoints
        passed = sum(passes(name, release, folder / name) for name in names)
        cluster.end()
    print(f"packages: {passed} passed, {len(names) - passed} failed")
    return passed < len(names)


if __name__ == "__main__":
    sys.exit(main())
