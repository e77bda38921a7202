"""Prints the licences of all third-party code in the static program. deploy/release runs it from the root.

usage: notices.py RUST_TARGET GCC
"""

import html
import json
import platform
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

# A heading and its text.
Notice = tuple[str, str]

LICENCE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice)\b", re.IGNORECASE)
# Crates that were published without the licence file of their repository, and another crate from there that has it.
LICENCE_FROM = {"mlua-sys": "mlua"}
COMMON_LICENCES = Path("/usr/share/common-licenses")

INTRODUCTION = """\
The program lockstead contains the third-party code that is listed here.
Some of the listed crates only take part in its build.
Its time zone data is from the IANA Time Zone Database, which is in the public domain."""

GLIBC = """\
The program is linked statically with the GNU C Library (glibc), which is covered by the GNU Lesser General Public
License, version 2.1 or later. You may modify the program, and reverse engineer it to debug your changes.

The library is unchanged from {system}. Its source is the source package {source}:

    apt-get source {source}

The distribution keeps replaced versions in its snapshot archive. Whoever gave you the program must also offer you
that source and Lockstead's.

To link the program with a glibc of your own, whose libc.a and other static libraries are in DIR, run this in
Lockstead's source:

    cargo rustc --locked --profile dist --target {target} --bin lockstead -- \\
        -C target-feature=+crt-static -C link-arg=deploy/packaging/resolver.c -L DIR

"""


class NoticeError(Exception):
    """A reason why some notices can't be written."""


def output(*command: str | Path, advice: str = "") -> str:
    ran = subprocess.run(command, check=False, stdout=subprocess.PIPE, encoding="utf-8")
    if ran.returncode:
        raise NoticeError(f"`{' '.join(map(str, command))}` failed. {advice}".strip())
    return ran.stdout.strip()


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace")


def licence_files(folder: Path) -> list[Path]:
    found = (path for path in folder.rglob("*") if LICENCE_FILE.match(path.name) and path.suffix != ".rs")
    return sorted(path for path in found if path.is_file())


def crates(target: str) -> Iterator[Notice]:
    options = "--frozen", "--fail", "--format=json", "--config=deploy/packaging/about.toml", f"--target={target}"
    advice = "If it names no crate, check that cargo-about has the version in docs/releasing.md"
    report = json.loads(output("cargo-about", "generate", *options, advice=advice))
    packages = [crate["package"] for crate in report["crates"]]
    folders = {package["name"]: Path(package["manifest_path"]).parent for package in packages}
    bare: list[str] = []
    for package in packages:
        name, folder = f"{package['name']} {package['version']}", Path(package["manifest_path"]).parent
        if package["name"].startswith("lockstead"):
            continue
        files = licence_files(folders[LICENCE_FROM[package["name"]]] if package["name"] in LICENCE_FROM else folder)
        for licence in report["licenses"]:
            if all(user["crate"]["id"] != package["id"] for user in licence["used_by"]):
                continue
            # cargo-about gives the standard text. All licences but Apache's also need the crate's own copyright line.
            if licence["id"] == "Apache-2.0":
                yield name, licence["text"]
            elif files:
                yield from ((name, read(file)) for file in files)
            else:
                bare.append(f"{name} has no licence file for {licence['id']}")
        # Code that the crate has taken from others, and the NOTICE files that the Apache licence asks to pass on.
        for file in files:
            if file.parent != folder or re.search("notice|third", file.name, re.IGNORECASE):
                yield name, read(file)
    if bare:
        raise NoticeError(f"{', and '.join(bare)}. See LICENCE_FROM in {__file__}")
    (header,) = folders["lua-src"].glob("lua-5.4.*/lua.h")
    yield header.parent.name.replace("lua-", "Lua "), read(header).rpartition("/*")[2].partition("*/")[0]


def standard_library() -> Notice:
    name = f"The standard library of {output('rustc', '--version')}"
    documents = Path(output("rustc", "--print", "sysroot"), "share/doc")
    if (page := documents / "rust/COPYRIGHT-library.html").exists():
        text = html.unescape(re.sub("<[^>]*>", "", read(page)))
        return name, re.sub(r"\n\s*\n", "\n\n", text)
    # Debian's Rust has this file instead.
    for file in documents.glob("libstd-rust*-dev/copyright"):
        return name, read(file)
    raise NoticeError(f"{documents} lacks the licences of Rust's standard library")


def system_library(gcc: str, file: str) -> tuple[str, str]:
    """The source package, as NAME=VERSION, and the copyright file of a library that gcc links."""
    path = Path(output(gcc, f"-print-file-name={file}"))
    # If gcc finds no such file, it prints the bare name.
    if not path.is_absolute():
        raise NoticeError(f"{gcc} finds no {file}. Install the packages that docs/releasing.md names")
    advice = f"The program may only be linked with a {file} from a package of the system"
    package = output("dpkg-query", "--search", path.resolve(), advice=advice).partition(": ")[0]
    # A package for cross-compiling is built from another source package, which it names in Built-Using.
    fields = output("dpkg-query", "--show", "--showformat=${Built-Using}, ${Source}", package)
    source = output("dpkg-query", "--show", "--showformat=${source:Package}=${source:Version}", package)
    if used := re.search(r"\b(glibc) \(= (.*?)\)" if file == "libc.a" else r"\b(gcc-\d+) \(= (.*?)\)", fields):
        source = "=".join(used.groups())
    return source, read(Path("/usr/share/doc", package.partition(":")[0], "copyright"))


def glibc(target: str, gcc: str) -> Iterator[Notice]:
    system = platform.freedesktop_os_release()["PRETTY_NAME"]
    source, text = system_library(gcc, "libc.a")
    yield f"The GNU C Library, {source}", GLIBC.format(system=system, source=source, target=target) + text
    yield "The GNU Lesser General Public License", read(COMMON_LICENCES / "LGPL-2.1")


def gcc_runtime(gcc: str) -> Iterator[Notice]:
    source, text = system_library(gcc, "libgcc.a")
    yield f"The GCC runtime library, {source}, under the GCC Runtime Library Exception", text
    yield "The GNU General Public License", read(COMMON_LICENCES / "GPL-3")


def all_notices(target: str, gcc: str) -> list[Notice]:
    """Tries each source even if another has failed, so that one run reports what all of them lack."""
    sources: list[Callable[[], Iterable[Notice]]] = [
        lambda: glibc(target, gcc),
        lambda: gcc_runtime(gcc),
        lambda: sorted(crates(target)),
        lambda: [standard_library()],
    ]
    notices: list[Notice] = []
    errors: list[str] = []
    for source in sources:
        try:
            notices += source()
        except (NoticeError, OSError) as error:
            errors.append(f"notices: {error}")
    if errors:
        sys.exit("\n".join(errors))
    return notices


def main(target: str, gcc: str) -> None:
    # Many crates have the same text, apart from white space. It is printed once, below all their names.
    texts: dict[str, str] = {}
    names: dict[str, set[str]] = defaultdict(set)
    for name, text in all_notices(target, gcc):
        words = " ".join(text.split())
        texts.setdefault(words, text.strip("\n"))
        names[words].add(name)
    sections = ["\n".join(["=" * 80, *sorted(names[words]), "-" * 80, text]) for words, text in texts.items()]
    sys.stdout.buffer.write("\n\n".join([INTRODUCTION, *sections]).encode() + b"\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
