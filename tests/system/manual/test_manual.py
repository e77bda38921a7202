"""The manual's site, as deploy/release packs it."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.packaging import MDBOOK, make_release
from tests.support.product import under_test
from tests.support.tools import LYCHEE
from tests.system.page.browser import BROWSER

pytestmark = pytest.mark.needs(MDBOOK)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    files = tmp_path_factory.mktemp("files")
    folder = tmp_path_factory.mktemp("site")
    make_release(files, "manual")
    run("tar", "-xzf", *files.glob("*-manual.tar.gz"), "--strip-components=1", cwd=folder)
    return folder


@pytest.mark.needs(LYCHEE)
def test_links_and_anchors_are_not_broken(site: Path) -> None:
    run("lychee", "--offline", "--include-fragments", "--no-progress", "--mode=plain", *site.rglob("*.html"))


def test_each_runbook_that_a_message_names_exists() -> None:
    tree = under_test().tree
    sources = [*tree.glob("src/**/*.rs"), *tree.glob("crates/lockstead-*/src/**/*.rs")]
    # A backslash at the end of a line continues a string.
    code = re.sub(r"\\\n\s*", "", "".join(source.read_text() for source in sources))
    named = set(re.findall(r'\\"([^"]+)\\" in the runbooks', code))
    headings = set(re.findall(r"^#+ (.+)", (tree / "docs/operations.md").read_text(), re.MULTILINE))
    assert named
    assert named <= headings


def test_each_test_that_the_architecture_names_exists() -> None:
    tree = under_test().tree
    table = (tree / "docs/architecture.md").read_text().split("| step | tests |")[1].split("\n\n")[0]
    named = re.findall(r"`(\w+)`", table)
    sources = [*tree.glob("crates/lockstead-*/**/*.rs"), *tree.glob("tests/rust/**/*.rs")]
    code = "".join(source.read_text() for source in sources)
    assert named
    assert [name for name in named if not re.search(rf"\b{name}[(:]", code)] == []


@pytest.mark.needs(*BROWSER)
@pytest.mark.parametrize("width_px", [1280, 375], ids=["desktop", "phone"])
def test_search_works_without_a_network(site: Path, width_px: int) -> None:
    run("node", Path(__file__).with_name("search.mjs"), site.as_uri(), width_px)


@pytest.mark.needs(*BROWSER)
def test_the_usual_searches_find_the_right_section_first(site: Path) -> None:
    run("node", Path(__file__).with_name("first_results.mjs"), site.as_uri())


def test_the_search_leaves_out_the_internals(site: Path) -> None:
    [index] = site.glob("searchindex*.js")
    pages = set(re.findall(r'"docs/([\w/-]+)\.html#', index.read_text()))
    assert {"tutorial", "operations", "api", "performance", "how-it-is-tested"} <= pages
    assert not {"architecture", "testing", "benchmarks", "adr/0001-openraft", "SUMMARY"} & pages


@pytest.mark.needs(*BROWSER)
@pytest.mark.parametrize("width_px", [1280, 375], ids=["desktop", "phone"])
def test_no_table_or_diagram_is_cut_off(site: Path, width_px: int) -> None:
    pages = [page for page in sorted(site.rglob("*.html")) if re.search("<table|<img|[─│]", page.read_text())]
    assert pages
    run("node", Path(__file__).with_name("layout.mjs"), width_px, *(page.as_uri() for page in pages))


@pytest.mark.parametrize(
    ("page", "text", "error"),
    [
        ("CHANGELOG.md", "# Changes", "Add these pages to docs/SUMMARY.md: CHANGELOG.md"),
        ("README.md", "See [the code](gone.rs).", "README.md links to gone.rs"),
        ("README.md", "Give it a <name> first.", "unclosed HTML tag `<name>`"),
    ],
    ids=["unlisted_page", "missing_file", "hidden_text"],
)
def test_a_mistake_fails_the_build(tmp_path: Path, page: str, text: str, error: str) -> None:
    shutil.copytree(under_test().tree / "deploy/manual", tmp_path / "deploy/manual")
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/SUMMARY.md").write_text("- [Start](../README.md)\n")
    (tmp_path / "README.md").write_text("# Start")
    (tmp_path / page).write_text(text)

    command = sys.executable, "deploy/manual/build.py", "1.0.0", "site"
    built = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert built.returncode != 0
    assert error in built.stderr
