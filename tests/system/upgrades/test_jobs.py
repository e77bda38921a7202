"""The command line never says that all is well just because a node is too old to say which jobs have failed."""

from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.product import LAST_RELEASE

pytestmark = pytest.mark.needs(LAST_RELEASE)


def test_an_old_node_cannot_hide_a_failed_job(program: Path, tmp_path: Path) -> None:
    if program == LAST_RELEASE.program:
        pytest.skip("the last release decides by itself which jobs have failed")
    with Cluster(1, LAST_RELEASE.program, tmp_path / "cluster") as cluster:
        [node] = cluster.nodes
        job = "--schedule=@yearly", "--overdue-after=3650d"
        assert node.run(program, "exec", "nightly", *job, "--", "false").returncode == 1

        for options in ["--failed"], ["--failed", "--overdue"], ["--failed", "--json"]:
            ran = node.run(program, "job", "list", *options)
            assert ran.returncode == 2, ran
            assert "the node is too old for --failed" in ran.stderr
        assert node.output(program, "job", "list").split()[-2:] == ["unknown", "nightly"]
        assert node.output(program, "job", "list", "--overdue").strip() == "no job is overdue"
