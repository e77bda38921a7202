"""The manual as a static site, built by mdBook. Usage: build.py VERSION FOLDER

mdBook reads one folder, so the pages and the files that they link to are copied into one, at their paths in the
repository. Links between pages then work as they are written.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
CONTENTS = ROOT / "docs/SUMMARY.md"
PAGES = "README.md", "CHANGELOG.md", "docs/**/*.md", "crates/*/README.md", "crates/clients/*/README.md"
IMAGE_SUFFIXES = ".png", ".svg"

# A link with a relative path.
LINK = r"\[(?P<text>[^\[\]]*)\]\((?P<path>[\w.][\w./-]*)(?:#[\w-]*)?\)"
# Code is matched too, so that nothing in it is taken for a link.
CODE_OR_LINK = re.compile(rf"(?P<ticks>`+).+?(?P=ticks)|{LINK}", re.DOTALL)


def main(version: str, site: str) -> None:
    pages = {page for pattern in PAGES for page in ROOT.glob(pattern)}
    listed = {target_of(link, CONTENTS) for link in re.finditer(LINK, CONTENTS.read_text())}
    if missing := sorted(str(page.relative_to(ROOT)) for page in pages - listed - {CONTENTS}):
        sys.exit(f"Add these pages to docs/SUMMARY.md: {', '.join(missing)}")

    with tempfile.TemporaryDirectory() as book:
        shutil.copytree(HERE, book, dirs_exist_ok=True)
        source = Path(book, "src")
        for page in listed | {CONTENTS}:
            copy_page(page, source)
        (source / "SUMMARY.md").write_text(sidebar())
        with Path(book, "book.toml").open("a") as settings:
            settings.write(search_exclusions())
        variables = os.environ | {"MDBOOK_BOOK__TITLE": f"Lockstead {version}", "MDBOOK_LOG": "warn"}
        built = subprocess.run(["mdbook", "build", book], env=variables, capture_output=True, text=True, check=False)
        # mdBook only warns about text that it takes for an HTML tag, such as <name>, although a browser hides that text.
        if built.returncode != 0 or built.stderr:
            sys.exit(f"mdbook: {built.stderr}")
        shutil.copytree(Path(book, "book"), site)


def sidebar() -> str:
    """The contents with paths from the root. It also lists itself, because other pages link to it."""

    def from_root(link: re.Match[str]) -> str:
        return f"[{link['text']}]({target_of(link, CONTENTS).relative_to(ROOT)})"

    return re.sub(LINK, from_root, CONTENTS.read_text() + "\n---\n\n[All pages](SUMMARY.md)\n")


def search_exclusions() -> str:
    """The settings that keep the contents and their last part, the internals, out of the search."""
    internals = CONTENTS.read_text().partition("\n# Internals\n")[2]
    pages = [CONTENTS, *(target_of(link, CONTENTS) for link in re.finditer(LINK, internals))]
    lines = (f'"{page.relative_to(ROOT)}".enable = false\n' for page in pages)
    return "\n[output.html.search.chapter]\n" + "".join(lines)


def copy_page(page: Path, source: Path) -> None:
    """Copies a page, and the images and source files that it links to."""

    def follow(link: re.Match[str]) -> str:
        if link["ticks"] or link["path"].endswith(".md"):
            return link[0]
        target = target_of(link, page)
        # A static site can't list a folder, so only the link's text remains.
        if target.is_dir():
            return link["text"]
        # With this suffix, a browser shows a source file instead of downloading it.
        suffix = "" if target.suffix in IMAGE_SUFFIXES else ".txt"
        shutil.copyfile(target, f"{place_for(target, source)}{suffix}")
        return f"[{link['text']}]({link['path']}{suffix})"

    place_for(page, source).write_text(CODE_OR_LINK.sub(follow, page.read_text()))


def target_of(link: re.Match[str], page: Path) -> Path:
    target = Path(os.path.normpath(page.parent / link["path"]))
    if not (target.exists() and target.is_relative_to(ROOT)):
        sys.exit(f"{page.relative_to(ROOT)} links to {link['path']}, which is not in the repository")
    return target


def place_for(file: Path, source: Path) -> Path:
    """The path for a file's copy. Its folder is created."""
    copy = source / file.relative_to(ROOT)
    copy.parent.mkdir(parents=True, exist_ok=True)
    return copy


if __name__ == "__main__":
    main(*sys.argv[1:])
