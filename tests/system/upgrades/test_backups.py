"""The last release's command line saves a whole backup of an upgraded node."""

import re
import secrets
import shlex
from string import Template

import pytest

from tests.support.cluster import Cluster
from tests.support.product import LAST_RELEASE
from tests.system.examples.runners import printed

LOCK = "deploy/shop"

pytestmark = pytest.mark.needs(LAST_RELEASE)


def recipe(number: int) -> list[list[str]]:
    """The arguments of the manual's `acquire`, `exec` and `release`, for the pipeline with this number."""
    text = Template(printed("GitLab")).safe_substitute(RUN=f"acme/shop/{number}", CI_PIPELINE_ID=number)
    lines = re.findall(r"- lockstead (.*)", text.replace("./deploy.sh", "true"))
    commands = {words[0]: words for words in map(shlex.split, lines)}
    return [commands[name] for name in ("acquire", "exec", "release")]


def test_the_old_programs_backup_restores_whole_and_runs_pipelines_without_upgrade_finish(program, tmp_path):
    old = LAST_RELEASE.program
    backup = tmp_path / "backup"
    with Cluster(1, old, tmp_path / "cluster") as cluster:
        [node] = cluster.nodes
        node.shut_down()
        node.binary = program
        node.start()
        node.until_ready()
        fence = int(node.output(program, *recipe(1042)[0]))
        node.ok("/v1/locks/step", {"name": LOCK, "owner": "acme/shop/1042", "begin": secrets.token_hex(16)})
        level = node.ok("/v1/admin/upgrade")["level"]
        node.output(old, "backup", "save", backup)

    with Cluster(1, program, tmp_path / "restored", options=[f"--restore={backup}", "--holders-are-dead"]) as restored:
        [node] = restored.nodes
        assert node.ok("/v1/admin/upgrade")["level"] == level
        assert node.run(program, *recipe(1041)[0]).returncode == 79
        acquire, step, release = recipe(1042)
        assert int(node.output(program, *acquire)) > fence
        node.output(program, *step)
        node.output(program, *release)
        assert restored.get(LOCK)["holders"] == []
