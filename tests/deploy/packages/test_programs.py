"""The program, installed by each of its lines in the docs, runs a node and takes a lock from it."""

import json

from tests.deploy.packages.support import RELEASE_MARKS, check, run, shell, virtual_environment
from tests.support.cluster import Cluster

pytestmark = RELEASE_MARKS

TABLE = "docs/install.md", "The program"


def takes_a_lock(program, app):
    cluster = Cluster(1, program, app / "cluster")
    try:
        # By name, because a static program has its own resolver.
        endpoints = cluster.endpoints.replace("127.0.0.1", "localhost")
        said = run(program, "exec", "job", "--endpoints", endpoints, "--", "sh", "-c", "echo fence $LOCKSTEAD_FENCE")
    finally:
        cluster.end()
    check(said.removeprefix("fence ").strip().isdigit(), "the job gets a fencing token", said)


def test_the_program_from_the_tarball_takes_a_lock(release, app):
    shell(release.commands(*TABLE, "tarball"), app, **release.variables)
    (folder,) = app.iterdir()
    for file in "LICENSE", "deploy/lockstead.service", "deploy/lockstead.toml", "share/man/man1/lockstead-exec.1":
        check((folder / file).stat().st_size, f"{file} is not empty")
    headers = run("readelf", "--program-headers", "--section-headers", "--wide", folder / "lockstead")
    check("INTERP" not in headers, "the program is static")
    check(".symtab" not in headers and ".debug_info" not in headers, "the program is stripped")
    takes_a_lock(folder / "lockstead", app)


def test_the_program_from_the_wheel_takes_a_lock(release, app):
    """Together with the client. To uninstall one leaves the other whole."""
    pip = virtual_environment(app) | release.variables
    shell([*release.commands(*TABLE, "wheel"), "pip install --no-index --find-links $FILES lockstead"], app, **pip)
    takes_a_lock(app / "env/bin/lockstead", app)
    use_client = "import lockstead\nwith lockstead.Client().lock('packages/wheel'): pass"
    run("pip", "uninstall", "--yes", "lockstead-bin", **pip)
    check(not (app / "env/bin/lockstead").exists(), "pip uninstalls the program")
    run("env/bin/python", "-c", use_client, cwd=app, **pip)


def cargo_install(release, app, command):
    environment = release.variables | release.cheap_cargo
    shell([f"{command} --debug"], app, CARGO_INSTALL_ROOT=str(app), **environment)
    takes_a_lock(app / "bin/lockstead", app)


def test_the_program_from_git_takes_a_lock(release, app):
    # Cargo doesn't look at the times of files in its git checkouts, and would reuse our crates of another commit.
    ours = [f"--package={crate.stem.removesuffix(f'-{release.version}')}" for crate in release.files.glob("*.crate")]
    run("cargo", "clean", *ours, cwd=release.copy, **release.cheap_cargo)
    cargo_install(release, app, *release.commands(*TABLE, "git"))


def test_the_program_from_the_crates_takes_a_lock(release, app):
    release.unpack_crates(app)
    # The lock file has the checksums of a registry for our crates, so cargo must be allowed to change it.
    folder = app / f"crates/lockstead-{release.version}"
    packages = json.loads(run("cargo", "metadata", "--quiet", "--format-version=1", cwd=folder))["packages"]
    check("lockstead-chaos" not in {package["name"] for package in packages}, "the crate needs no test helpers")
    cargo_install(release, app, f"cargo install --locked --path {folder}")
