"""The ways in which a build with PGO fails. A stand-in for cargo delivers the program, because each build takes minutes."""

import os
import platform
import shutil

import pytest

from tests.deploy.packages.support import RELEASE_MARKS, attempt

pytestmark = RELEASE_MARKS

# The first argument of the calls that a script replaces. The notices need the real tools for all other calls.
REPLACED_CALLS = {"cargo": "rustc", "python3": "*/train.py", "rustc": "-vV"}


@pytest.fixture
def failed_release(release, app):
    """Runs deploy/release with these scripts in place of tools, and returns its output."""

    def run(*options, scripts, **variables):
        for tool, script in {"cargo": "exit 0", **scripts}.items():
            cases = f'{REPLACED_CALLS[tool]}) {script} ;;\n*) exec {shutil.which(tool)} "$@" ;;'
            (app / tool).write_text(f"#!/bin/sh\ncase $1 in\n{cases}\nesac\n")
            (app / tool).chmod(0o755)
        variables |= {"PATH": f"{app}:{os.environ['PATH']}", "CARGO_TARGET_DIR": str(app / "target")}
        ran = attempt(release.copy / "deploy/release", "--out", app / "out", *options, "tarball", **variables)
        assert ran.returncode != 0
        assert not any(app.glob("out/*"))
        return ran.stdout

    return run


def test_a_missing_llvm_profdata_is_named_before_the_build(failed_release):
    scripts = {"rustc": f"{shutil.which('rustc')} \"$@\" | sed 's/LLVM version: .*/LLVM version: 99.1/'"}
    scripts["cargo"] = 'echo "cargo $*"'
    said = failed_release(scripts=scripts)
    assert "llvm-profdata of LLVM 99" in said
    assert "--no-pgo" in said
    assert "cargo rustc" not in said
    said = failed_release("--no-pgo", scripts=scripts)
    assert "cargo rustc" in said
    assert "-Cprofile" not in said


def test_a_failed_training_fails_the_release(failed_release, release, app):
    built = app / f"target/pgo/{platform.machine()}-unknown-linux-gnu/dist/lockstead"
    built.parent.mkdir(parents=True)
    for program, error in (shutil.which("false"), "exited with 1"), (release.program, "a node has written no profile"):
        shutil.copy(program, built)
        said = failed_release(scripts={})
        assert error in said
        assert "the training failed" in said
    assert "an empty profile" in failed_release(scripts={"python3": 'mkdir "$3" && touch "$3/node.profraw"'})


def test_the_callers_flags_are_kept(failed_release):
    said = failed_release(scripts={"cargo": 'echo "$CARGO_ENCODED_RUSTFLAGS"; exit 1'}, RUSTFLAGS="-C \nopt-level=2")
    assert "-C\x1fopt-level=2\x1f-Cprofile-generate" in said


def test_an_instrumented_program_is_not_packed(failed_release, app):
    (app / "main.rs").write_text("fn main() {}")
    flags = "-Cprofile-generate", "-Ctarget-feature=+crt-static", "-Cstrip=symbols"
    assert attempt("rustc", *flags, "main.rs", cwd=app).returncode == 0
    assert "is instrumented" in failed_release("--program", app / "main", scripts={})
