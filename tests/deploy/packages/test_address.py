"""deploy/set-address, on a copy of the working tree, with a local git repository behind the URL."""

import json
import re
import shutil
import sys
import tomllib
from xml.etree import ElementTree

import pytest

from tests.deploy.packages.support import (
    GO_CLIENT,
    address_of,
    attempt,
    commit_all,
    copy_files,
    go_environment,
    go_module_of,
    run,
    section,
    shell,
)
from tests.support.examples.blocks import examples_of
from tests.support.packaging import MDBOOK
from tests.support.product import LAST_RELEASE_FILES, ROOT
from tests.support.tools import GO, LYCHEE, RUBY, Debian

pytestmark = pytest.mark.needs(Debian("git"))
# Once the repository has an address, the tests use that. Git is always told to read a local repository in its place.
URL = address_of(ROOT) or "https://git.test/Some-Team/tools/lockstead"
MAINTAINER = "Test <test@lockstead.test>"
needs_placeholders = pytest.mark.skipif(bool(address_of(ROOT)), reason="the repository has its address")


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    folder = tmp_path_factory.mktemp("original")
    run("git", "init", "--quiet", "--initial-branch=main", cwd=folder)
    copy_files(folder)
    commit_all(folder)
    return folder


@pytest.fixture(scope="module")
def published(original, tmp_path_factory):
    """The repository after the script has run and its changes are committed."""
    folder = tmp_path_factory.mktemp("published") / "lockstead"
    run("git", "clone", "--quiet", original, folder)
    run(folder / "deploy/set-address", URL, MAINTAINER)
    commit_all(folder)
    return folder


@pytest.fixture
def checkout(original, tmp_path):
    run("git", "clone", "--quiet", original, tmp_path / "checkout")
    return tmp_path / "checkout"


def changes_in(checkout):
    return run("git", "status", "--porcelain", cwd=checkout)


def command_for_go(tree, page, start):
    return re.search(rf"^\| Go\b[^|]*\| `({start}[^`]*)`", (tree / page).read_text(), re.MULTILINE)[1]


@pytest.mark.needs(GO)
def test_a_plain_go_get_installs_the_client_for_the_manuals_example(published, tmp_path):
    module = go_module_of(published)
    command = command_for_go(published, "docs/clients.md", "go get ")
    assert command == f"go get {module}"
    [example] = [example for example in examples_of(published / "docs/recipes.md") if example.language == "go"]
    (tmp_path / "main.go").write_text(example.code)
    shell(
        ["go mod init app", command, "go mod tidy", "go vet"], tmp_path, **go_environment(tmp_path, module, published)
    )
    assert "replace" not in (tmp_path / "go.mod").read_text()


@pytest.mark.needs(GO)
def test_go_get_takes_the_release_that_has_a_tag_for_go(published, tmp_path):
    clone, remote = tmp_path / "clone", tmp_path / "remote.git"
    run("git", "clone", "--quiet", published, clone)
    run("git", "clone", "--quiet", "--bare", published, remote)
    tag = "v" + tomllib.loads((published / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    run("git", "tag", "--no-sign", tag, cwd=clone)
    commands = re.search("```sh\n(.*?)```", section("docs/releasing.md", "Tags for Go"), re.DOTALL)[1]
    module = go_module_of(published)
    environment = go_environment(tmp_path, module, remote)
    shell([commands], clone, REPOSITORY=remote.as_uri(), **environment)
    shell(["go mod init app", f"go get {module}"], tmp_path, **environment)
    assert f"{module} {tag}" in (tmp_path / "go.mod").read_text()


@pytest.mark.needs(GO)
@pytest.mark.parametrize("source", ["git", "folder"])
def test_a_released_go_program_keeps_its_replace_line(source, published, tmp_path):
    """This fails if a test in the client's own folder imports the client."""
    module = go_module_of(published)
    options = {
        "git": f"-replace lockstead={module}@main",
        "folder": f"-require lockstead@v0.0.0 -replace lockstead={published / GO_CLIENT}",
    }
    shutil.copy(LAST_RELEASE_FILES / "program.go", tmp_path)
    commands = ["go mod init app", f"go mod edit {options[source]}", "go mod tidy", "go vet"]
    # An install from a folder must need no repository.
    repository = published if source == "git" else tmp_path / "missing"
    shell(commands, tmp_path, **go_environment(tmp_path, module, repository))


@pytest.mark.needs(GO)
def test_the_go_client_is_formatted_and_its_tests_and_driver_compile(published):
    assert run("gofmt", "-l", GO_CLIENT, cwd=published) == ""
    run("go", "vet", "./...", cwd=published / GO_CLIENT, GOPROXY="off")


@pytest.mark.needs(LYCHEE)
def test_no_link_in_the_manual_is_broken(published):
    run(published / ".ci/links")


@pytest.mark.needs(LYCHEE, MDBOOK)
def test_the_site_links_to_its_own_pages(published, tmp_path):
    run(published / "deploy/release", "--out", tmp_path, "manual")
    run("tar", "-xzf", *tmp_path.glob("*-manual.tar.gz"), cwd=tmp_path)
    readmes = list(tmp_path.glob("*/crates/clients/*/README.html"))
    assert readmes
    assert not [page for page in readmes if f'href="{URL}' in page.read_text()]
    run("lychee", "--offline", "--include-fragments", "--no-progress", "--mode=plain", *readmes)


def test_no_placeholder_is_left_or_explained(published):
    """To explain a placeholder, start a sentence with "`$REPOSITORY` is". The script removes such a sentence."""
    words = rf"\$\{{?(GO_)?REPOSITORY|`{re.escape(URL)}`|repository's URL|URL of this repository|replace lockstead="
    assert attempt("git", "grep", "-nE", words, "--", "*.md", ":!CHANGELOG.md", cwd=published).stdout == ""
    assert f"cargo install --locked --git {URL} lockstead" in (published / "docs/install.md").read_text()


def test_a_packaged_readme_links_to_nothing_outside_its_package(published):
    for readme in published.glob("crates/clients/*/README.md"):
        assert "](../" not in readme.read_text(), readme
        assert "/blob/main/docs/clients.md" in readme.read_text(), readme


@pytest.mark.needs(RUBY)
def test_each_manifest_has_the_address(published):
    def read(name):
        return (published / name).read_text()

    crates = json.loads(run("cargo", "metadata", "--offline", "--no-deps", "--format-version=1", cwd=published))
    assert {crate["repository"] for crate in crates["packages"]} == {URL}
    assert ElementTree.fromstring(read("crates/clients/java/pom.xml")).findtext("{*}url") == URL
    assert json.loads(read("crates/clients/node/package.json"))["repository"]["url"] == f"git+{URL}.git"
    assert json.loads(read("crates/clients/php/composer.json"))["homepage"] == URL
    for folder in "crates/clients/python", "deploy/packaging/wheel":
        assert tomllib.loads(read(f"{folder}/pyproject.toml"))["project"]["urls"] == {"Repository": URL}
    homepage = "print Gem::Specification.load('lockstead.gemspec').homepage"
    assert run("ruby", "-e", homepage, cwd=published / "crates/clients/ruby") == URL
    assert f'\\\n      org.opencontainers.image.source="{URL}" \\\n' in read("deploy/Containerfile")
    assert f"\nhome: {URL}\n" in read("deploy/chart/Chart.yaml")
    assert {f"Homepage: {URL}", f"Maintainer: {MAINTAINER}"} <= set(read("deploy/packaging/deb/control").splitlines())


@needs_placeholders
@pytest.mark.parametrize(
    ("given", "url", "go_repository", "files"),
    [
        ("https://GitHub.com/Team/Locks.git/", "https://github.com/Team/Locks", "github.com/Team/Locks", "blob"),
        ("https://gitlab.test/a/b/c.d/", "https://gitlab.test/a/b/c.d", "gitlab.test/a/b/c.d.git", "-/blob"),
    ],
    ids=["github", "gitlab"],
)
def test_each_hosting_service_gets_its_own_forms(given, url, go_repository, files, checkout):
    run(checkout / "deploy/set-address", given)
    assert address_of(checkout) == url
    assert go_module_of(checkout) == f"{go_repository}/{GO_CLIENT}"
    assert f"]({url}/{files}/main/README.md)" in (checkout / GO_CLIENT / "README.md").read_text()
    assert " tests/" not in changes_in(checkout)


@needs_placeholders
def test_a_new_page_gets_the_address(checkout):
    page = checkout / ".github/new.md"
    page.write_text("Run `git clone $REPOSITORY`. `$REPOSITORY` is the URL\nof this repository. Then build it.\n")
    commit_all(checkout)
    run(checkout / "deploy/set-address", URL)
    assert page.read_text() == f"Run `git clone {URL}`. Then build it.\n"


@needs_placeholders
def test_a_second_run_only_sets_the_maintainer(checkout):
    script = checkout / "deploy/set-address"
    assert "maintainer has no email address" in run(script, URL)
    commit_all(checkout)
    assert "Nothing to change" in run(script, f"{URL}.git")
    refused = attempt(script, "https://git.test/another", MAINTAINER)
    assert refused.returncode == 1
    assert f"already {URL}" in refused.stdout
    assert changes_in(checkout) == ""
    assert "maintainer" not in run(script, URL, MAINTAINER)
    assert changes_in(checkout) == " M deploy/packaging/deb/control\n"


def test_bad_input_is_refused_and_changes_nothing(checkout):
    bad_paths = "", "/", "/a b", "/a&b", "/a|b", "/$a", "/a\\1", "/a'b", '/a"b', "/a\n", "/a?b", "/a#b", "/ä"
    bad_paths += "//a", "/../a", "/a.", "/a.git/b", "/a/-/tree/main"
    refused = [
        ([], "required: URL"),
        (["git@git.test:team/lockstead.git"], "write https://HOST/PATH"),
        (["http://git.test/lockstead"], "must start with https://"),
        (["https://me:secret@git.test/lockstead"], "no user name or password"),
        (["https://git.test:8443/lockstead"], "no port"),
        (["https://localhost/lockstead"], "a dot in HOST"),
        (["https://github.com/team/lockstead/tree/main"], "OWNER/NAME"),
        *(([f"https://git.test{path}"], "must be https://HOST/PATH") for path in bad_paths),
        ([URL, "Test"], "NAME <EMAIL>"),
        ([URL, f"{MAINTAINER}\nDepends: more"], "NAME <EMAIL>"),
    ]
    for arguments, error in refused:
        ran = attempt(sys.executable, checkout / "deploy/set-address", *arguments)
        assert ran.returncode == 2, arguments
        assert error in ran.stdout, arguments
        assert "secret" not in ran.stdout
    assert changes_in(checkout) == ""


@needs_placeholders
def test_a_manifest_that_the_script_cannot_edit_stops_all_edits(checkout):
    (checkout / "deploy/packaging/wheel/pyproject.toml").write_text("")
    commit_all(checkout)
    ran = attempt(checkout / "deploy/set-address", URL)
    assert ran.returncode == 1
    assert "wheel/pyproject.toml has no line" in ran.stdout
    assert changes_in(checkout) == ""


def test_the_script_needs_a_git_checkout(checkout):
    shutil.rmtree(checkout / ".git")
    ran = attempt(checkout / "deploy/set-address", URL)
    assert ran.returncode == 1
    assert "not a git checkout" in ran.stdout
