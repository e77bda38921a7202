"""The table of the clients' parts in docs/writing-a-client.md matches their files, and imports go one way.

`tests/rust/policy` checks the imports of the Rust client.
"""

import ast
import posixpath
import re
from collections import defaultdict
from fnmatch import fnmatchcase
from graphlib import TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

import pytest

from tests.support.product import ROOT

EXTENSIONS = {"Rust": "rs", "Python": "py", "Node.js": "js", "Ruby": "rb", "Go": "go", "Java": "java", "PHP": "php"}
NOT_SOURCE = re.compile(r"(tests|conformance|node_modules)/.*|.*_tests?|eslint\.config")


def read_table():
    page = (ROOT / "docs/writing-a-client.md").read_text()
    lines = page[page.index("| part |") :].split("\n\n")[0].splitlines()
    heading, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in lines)
    return heading, {row[0].strip("`"): row for row in rows}


def names_in(cell):
    """The words in backticks, without those of links."""
    return re.findall(r"(?<!\[)`([\w*./-]+)`", cell)


HEADING, ROWS = read_table()


class Client:
    """A column of the table. A file's name is its path from the column's folder, without the extension."""

    def __init__(self, language):
        column = next(index for index, cell in enumerate(HEADING) if cell.startswith(f"[{language}]"))
        folder = ROOT / "docs" / HEADING[column].split("(")[1].rstrip(")")
        paths = folder.rglob(f"*.{EXTENSIONS[language]}")
        files = {path.relative_to(folder).with_suffix("").as_posix(): path for path in paths}
        self.files = {name: path for name, path in files.items() if not NOT_SOURCE.fullmatch(name)}
        self.patterns = {pattern: part for part, row in ROWS.items() for pattern in names_in(row[column])}

    def matches(self, pattern):
        if pattern.endswith("/"):
            return [name for name in self.files if name.startswith(pattern)]
        return [name for name in self.files if "/" not in name and fnmatchcase(name, pattern)]

    def parts_by_file(self):
        parts = {name: [] for name in self.files}
        for pattern, part in self.patterns.items():
            for name in self.matches(pattern):
                parts[name].append(part)
        return parts


@pytest.mark.parametrize("language", EXTENSIONS)
def test_each_file_is_in_one_part_and_each_pattern_has_files(language):
    client = Client(language)
    assert {name: parts for name, parts in client.parts_by_file().items() if len(parts) != 1} == {}
    assert [pattern for pattern in client.patterns if not client.matches(pattern)] == []


@pytest.mark.parametrize("language", EXTENSIONS)
def test_each_part_has_the_main_files_that_the_table_names(language):
    parts = Client(language).parts_by_file()
    for part, row in ROWS.items():
        stems = {Path(name).name.lower().replace("_", "") for name in parts if parts[name] == [part]}
        assert [main for main in names_in(row[1]) if not stems & {main, part + main}] == [], part


def imports_of_python(client):
    for name, path in client.files.items():
        package = ".".join(["lockstead", *name.split("/")[:-1]])
        for node in ast.walk(ast.parse(path.read_bytes())):
            if isinstance(node, ast.ImportFrom) and node.level:
                module = resolve_name("." * node.level + (node.module or ""), package).split(".")[1:]
                for alias in node.names:
                    candidates = [*module, alias.name], module, [*module, "__init__"]
                    yield name, next(other for other in map("/".join, candidates) if other in client.files)


def imports_of_node(client):
    for name, path in client.files.items():
        for other in re.findall(r'require\("(\.[^"]+)\.js"\)', path.read_text()):
            yield name, posixpath.normpath(posixpath.join(posixpath.dirname(name), other))


def imports_of_ruby(client):
    """One file loads all others, so this looks at the classes that the code names outside comments and strings."""
    comment_or_string = re.compile(r"^\s*#.*|'[^'\n]*'", re.MULTILINE)
    code = {name: comment_or_string.sub("", path.read_text()) for name, path in client.files.items()}
    definition = re.compile(r"^  (?:(?:class|module) (\w+)|(\w+) = )", re.MULTILINE)
    homes = {"".join(groups): name for name, text in code.items() for groups in definition.findall(text)}
    for name, text in code.items():
        yield from ((name, homes[word]) for word in re.findall(r"(?<!::)\b[A-Z]\w+", text) if word in homes)


@pytest.mark.parametrize(
    ("language", "imports_of"), [("Python", imports_of_python), ("Node.js", imports_of_node), ("Ruby", imports_of_ruby)]
)
def test_imports_between_parts_go_one_way(language, imports_of):
    client = Client(language)
    parts = client.parts_by_file()
    needs = defaultdict(set)
    for name, other in imports_of(client):
        if parts[name] != parts[other]:
            needs[parts[name][0]].add(parts[other][0])
    assert "transport" in needs["retry"], "the imports are written in another way"
    TopologicalSorter(needs).prepare()
