"""The cache of the workflows. It must neither reach a release, nor keep a build of our code."""

import re
import subprocess

from tests.support.product import ROOT

WORKFLOWS = ROOT / ".github/workflows"


def test_a_release_uses_no_cache():
    assert re.search(r"\n      cache:\n(?: {8}.*\n)*? {8}default: none\n", (WORKFLOWS / "debian.yml").read_text())
    assert "cache" not in (WORKFLOWS / "release.yml").read_text()


def test_no_cached_folder_keeps_a_build_of_the_workspace(tmp_path):
    workflow = (WORKFLOWS / "debian.yml").read_text()
    folders = re.findall(r"^ {8}(target/\S+)$", workflow, re.MULTILINE)
    cleaning = re.findall(r"^ {10}(cargo clean .*)$", workflow, re.MULTILINE)

    def shell(*commands):
        script = "\n".join(["unset CARGO_TARGET_DIR", *commands])
        subprocess.run(["bash", "-ec", script], cwd=tmp_path, check=True)

    def builds():
        return [folder for folder in folders if any((tmp_path / folder).rglob("libours*"))]

    shell("cargo init --lib --vcs=none --name=ours", "cargo build", "cargo check --target-dir target/lints")
    assert folders
    assert builds() == folders
    shell(*cleaning)
    assert builds() == []
