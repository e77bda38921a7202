"""The summary of a run lists only the tests that this machine can't run, so that its warning means something."""

import sys

from tests.support.commands import run
from tests.support.product import ROOT


def test_a_conformance_case_that_leaves_a_client_out_is_not_listed(program, tmp_path, capfd):
    case = "tests/clients/conformance/late_releases.py::the_repeat_of_a_release_has_its_result[python]"
    skips = tmp_path / "skips"
    options = f"--program={program}", f"--skips={skips}", f"--basetemp={tmp_path / 'run'}", "-p", "no:cacheprovider"
    run(sys.executable, "-B", "-m", "pytest", *options, case, cwd=ROOT)
    assert "1 skipped" in capfd.readouterr().out
    assert skips.read_text() == ""
