"""The built-in web page in Chromium. Each `test("…")` in this folder's *.test.mjs is a test here.

The selected tests of a file run in one process, because they share a browser and a cluster. So the first of them takes
the time of all.
"""

import json
import re
from collections.abc import Callable
from functools import cache
from pathlib import Path

import pytest

from tests.support.expect import Unexpected
from tests.system.page.browser import BROWSER, HERE, run_node

pytestmark = pytest.mark.needs(*BROWSER)

FILE_TIMEOUT_MS = 600_000
LOG_LINES_SHOWN = 15

# The failure of each test that ran, by its name, or None if it passed.
Results = dict[str, str | None]


def names_in(file: Path) -> list[str]:
    source = file.read_text()
    names = [json.loads(name) for name in re.findall(r'^ *test\(\s*("(?:[^"\\]|\\.)*"),', source, re.MULTILINE)]
    calls = re.findall(r"(?<![.\w])(?:test|it)(?:\.\w+)?\(", source)
    assert 0 < len(set(names)) == len(calls), f'{file.name}: begin each test with `test("a name of its own",`'
    return names


CASES = [
    pytest.param(file, name, id=re.sub(r"\W+", "_", name.replace("'", "")))
    for file in sorted(HERE.glob("*.test.mjs"))
    for name in names_in(file)
]


def run_tests(file: Path, names: list[str], program: Path, folder: Path) -> Results:
    report = folder / "results.jsonl"
    report.touch()
    options = ["--test", f"--test-timeout={FILE_TIMEOUT_MS}", "--test-force-exit"]
    options += ["--test-reporter=spec", "--test-reporter-destination=stdout"]
    options += [f"--test-reporter={HERE / 'reporter.mjs'}", f"--test-reporter-destination={report}"]
    options += [f"--test-name-pattern=^{re.escape(name)}$" for name in names]
    has_failed = False
    try:
        run_node(*options, file, program=program, folder=folder)
    except Unexpected:
        has_failed = True

    reported = dict(map(json.loads, report.read_text().splitlines()))
    results = {name: reported.get(name, "It did not run to its end.") for name in names}
    if has_failed and not any(results.values()):
        results[names[0]] = f"{file.name} has failed outside its tests. See the output below."
    return {name: failure and f"{failure}\n{ends_of_logs(folder)}" for name, failure in results.items()}


def ends_of_logs(folder: Path) -> str:
    lines = []
    for log in sorted(folder.glob("*/cluster/*.log")):
        lines += ["", f"{log}:", *log.read_text(errors="replace").splitlines()[-LOG_LINES_SHOWN:]]
    return "\n".join(lines)


@pytest.fixture(scope="module")
def results_of(
    request: pytest.FixtureRequest, program: Path, tmp_path_factory: pytest.TempPathFactory
) -> Callable[[Path], Results]:
    selected = [item.callspec.params for item in request.session.items if item.path == request.path]

    @cache
    def run_once(file: Path) -> Results:
        names = [case["name"] for case in selected if case["file"] == file]
        return run_tests(file, names, program, tmp_path_factory.mktemp("page"))

    return run_once


@pytest.mark.parametrize(("file", "name"), CASES)
def test_in_a_browser(results_of: Callable[[Path], Results], file: Path, name: str) -> None:
    if failure := results_of(file)[name]:
        pytest.fail(failure, pytrace=False)
