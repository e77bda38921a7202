"""Each package of the program has the licences of the code that is linked into it."""

from tests.deploy.packages.notices import check_complete, packed_notices
from tests.deploy.packages.support import RELEASE_MARKS, attempt, check, run

pytestmark = RELEASE_MARKS


def test_each_package_has_all_notices(release, app):
    host = run("rustc", "--print", "host-tuple").strip()
    check_complete(packed_notices(release.files, release.arch, app), host)


def test_a_crate_without_a_licence_file_stops_the_release(release, app):
    copy = app / "copy"
    run("git", "clone", "--quiet", "--shared", release.copy, copy)
    run("cargo", "new", "--lib", "--vcs=none", "bare", cwd=app)
    manifest = app / "bare/Cargo.toml"
    manifest.write_text(manifest.read_text().replace("[package]", '[package]\nlicense = "MIT"'))
    run("cargo", "add", "--offline", "--package=lockstead", "--path", app / "bare", cwd=copy)
    ran = attempt(copy / "deploy/release", "--out", app / "out", "--program", release.program, "tarball")
    check(ran.returncode and "bare 0.1.0 has no licence file" in ran.stdout, "the crate is refused", ran.stdout)
