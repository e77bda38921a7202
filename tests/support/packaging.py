"""The tools that deploy/release needs, calls of it for the product under test, and the image that it makes."""

import json
import subprocess
import tarfile
from pathlib import Path

from tests.support.commands import run
from tests.support.product import LastRelease, Product, under_test
from tests.support.tools import JAVA, NODE, PHP, PYTHON_PACKAGES, RUBY, Conda, Crate, Debian, Rustup

# Neither Debian nor conda-forge has it. Only its busiest crates are optimised.
CARGO_ABOUT = Crate(
    "cargo-about@0.9.3",
    "--features=cli",
    *(f"--config=profile.dev.package.{crate}.opt-level=2" for crate in ("regex-automata", "regex-syntax", "spdx")),
)
HELM = Conda("kubernetes-helm=4.2.0")
MDBOOK = Conda("mdbook=0.5.2")
# For PGO.
LLVM_TOOLS = Rustup("llvm-tools")
IMAGE_TOOLS = Debian("buildah", "gcc", "git", "readelf=binutils"), CARGO_ABOUT
RELEASE_TOOLS = (
    Debian("composer", "npm"),
    JAVA,
    NODE,
    PHP,
    RUBY,
    *IMAGE_TOOLS,
    HELM,
    LLVM_TOOLS,
    MDBOOK,
    PYTHON_PACKAGES,
)
# To build for arm64 on x86-64.
CROSS_TOOLS = Debian(
    "aarch64-linux-gnu-gcc=gcc-aarch64-linux-gnu",
    "/usr/aarch64-linux-gnu/lib/libc.a=libc6-dev-arm64-cross",
    "qemu-aarch64=qemu-user",
)
BUILD_SECONDS_MAX = 7_200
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


def make_release(out: Path, *words: str, pgo: bool = False) -> None:
    """Builds in the tree itself, so that cargo can reuse its last build. A program from `--program` must be static."""
    tested = under_test()
    options = ["--program", tested.given_program] if tested.given_program else []
    if not pgo and not isinstance(tested, LastRelease):
        options.append("--no-pgo")
    run(tested.tree / "deploy/release", "--out", out, *options, *words, cwd=tested.tree, timeout=BUILD_SECONDS_MAX)


def quick_deb(product: Product, folder: Path) -> Path:
    """Makes a .deb with the product's own packaging code, scripts and unit."""
    run("bash", "-euo", "pipefail", "-c", PACK, cwd=product.tree, env={"work": folder, "built": product.program})
    [deb] = folder.glob("*.deb")
    return deb


class Image:
    """An archive as `docker load` reads it, unpacked."""

    def __init__(self, archive: Path, root: Path) -> None:
        root.mkdir()
        with tarfile.open(archive) as files:
            (manifest,) = json.load(files.extractfile("manifest.json"))
            description = json.load(files.extractfile(manifest["Config"]))
            for layer in manifest["Layers"]:
                unpack = "tar", "--extract", "--numeric-owner", "--directory", root
                subprocess.run(unpack, input=files.extractfile(layer).read(), check=True)
        root.chmod(0o755)
        self.root = root
        (self.name,) = manifest["RepoTags"]
        self.arch = description["architecture"]
        self.config = description["config"]
