"""deploy/release itself: checksums, bad input, runs that fail or are killed, and the branches of a second release."""

import os
import re
import shutil
import signal
import subprocess

from tests.deploy.packages.support import RELEASE_MARKS, attempt, check, commit_all, push_branches, run
from tests.support.expect import eventually

pytestmark = RELEASE_MARKS


def contents(folder):
    return {file.name: file.is_file() and file.read_bytes() for file in folder.iterdir()}


def test_each_file_has_a_checksum(release):
    listed = re.findall(r"^(.*): OK$", run("sha256sum", "--check", "SHA256SUMS", cwd=release.files), re.MULTILINE)
    check({*listed, "SHA256SUMS"} == set(os.listdir(release.files)), "each file has a checksum", listed)


def test_the_same_program_gives_the_same_packages(release, app):
    """Also in a folder with an awkward name. An image has a random ID."""
    out, made = app / "a b:c", []
    command = release.copy / "deploy/release", "--out", out, "--program", release.program
    for _ in range(2):
        run(*command, "tarball", "deb", "wheel", "image")
        made.append([line for line in (out / "SHA256SUMS").read_text().splitlines() if "-image-" not in line])
    check(made[0] == made[1], "the same checksums", made)


def test_bad_input_is_refused_and_leaves_no_file(release, app):
    other = "arm64" if release.arch == "amd64" else "amd64"
    few_tools = app / "bin"
    few_tools.mkdir()
    for tool in "bash", "realpath", "dirname", "uname", "sed", "date", "flock", "sha256sum":
        (few_tools / tool).symlink_to(shutil.which(tool))
    refused = [
        (["rpm"], {}, "there is no part 'rpm'"),
        (["--upload"], {}, "there is no option --upload"),
        (["--arch"], {}, "--arch needs a value"),
        (["--arch=riscv64"], {}, "can't build for 'riscv64'"),
        (["--program", "missing", "deb"], {}, "there is no file"),
        (["--program", release.program, "--arch", "amd64", "--arch", "arm64"], {}, "goes with one --arch"),
        (["--program", release.copy / "LICENSE", "deb"], {}, "is not a program"),
        (["--program", shutil.which("bash"), "deb"], {}, "needs shared libraries"),
        (["--program", release.program, "--arch", other, "deb"], {}, f"not a program for {other}|not installed"),
        (["node", "chart"], {"PATH": str(few_tools)}, "not installed: npm helm"),
    ]
    for arguments, environment, error in refused:
        ran = attempt(release.copy / "deploy/release", "--out", "out", *arguments, cwd=app, **environment)
        check(ran.returncode and re.search(error, ran.stdout), f"{arguments} fails with '{error}'", ran.stdout)
        check(not any(app.glob("out/*")), f"{arguments} leaves no file")


def test_an_interrupted_run_leaves_the_folder_as_it_was(release, app):
    """With an npm that hangs, after another part is complete."""
    out, hangs = app / "out", app / "hangs"
    command = release.copy / "deploy/release", "--out", out
    (app / "npm").write_text(f"#!/bin/sh\ntouch {hangs}\nexec sleep 600\n")
    (app / "npm").chmod(0o755)
    run(*command, "ruby")
    before = contents(out)
    for how in signal.SIGTERM, signal.SIGKILL:
        hangs.unlink(missing_ok=True)
        options = {"env": os.environ | {"PATH": f"{app}:{os.environ['PATH']}"}, "stderr": subprocess.DEVNULL}
        with subprocess.Popen([*command, "go", "node"], start_new_session=True, **options) as script:
            try:
                eventually("npm runs", hangs.exists, within=60)
                second = attempt(*command, "go").stdout
            finally:
                os.killpg(script.pid, how)
        check("another run" in second, "a second run is refused", second)
        left = contents(out)
        if how == signal.SIGKILL:
            del left[".unfinished"]
        check(left == before, f"{how.name} leaves the folder as it was", list(left))
    run(*command, "go")
    check(len(os.listdir(out)) == 3, "the next run cleans up", os.listdir(out))
    check(run("sha256sum", "--check", "SHA256SUMS", cwd=out).count("OK") == 2, "checksums of both runs")


def test_the_next_release_follows_this_one(release, app):
    """Its branches can be pushed without force. A manifest with another version is refused."""
    copy, repository, out = app / "copy", app / "repository.git", app / "out"
    run("git", "clone", "--quiet", "--shared", release.copy, copy)
    run("git", "clone", "--quiet", "--bare", "--shared", release.repository, repository)
    manifest = copy / "crates/clients/node/package.json"
    manifest.write_text(manifest.read_text().replace(release.version, "9.9.9"))
    commit_all(copy)
    state = "git", "-C", copy, "status", "--porcelain", "--ignored", "--branch"
    before = run(*state), run("git", "-C", copy, "show-ref")
    run(copy / "deploy/release", "--out", out, "branches")
    check((run(*state), run("git", "-C", copy, "show-ref")) == before, "the repository stays as it is")
    push_branches(copy, FILES=str(out), REPOSITORY=repository.as_uri())
    check("9.9.9" in run("git", "show", "client-node:package.json", cwd=repository), "the branch has the new commit")
    said = attempt(copy / "deploy/release", "--out", out, "node").stdout
    check(f"package.json is not {release.version}" in said, "the wrong version is refused", said)
