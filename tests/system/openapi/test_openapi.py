"""Schemathesis calls a node with valid and invalid requests, which it makes up from the node's own /openapi.json.

LOCKSTEAD_TEST_SEED=N picks other requests, and LOCKSTEAD_TEST_EXAMPLES=N sets their number for each operation.
"""

import json
import os
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.commands import run
from tests.support.namespaces import private_network
from tests.support.tools import AS_ROOT, Pypi

pytestmark = [pytest.mark.full, pytest.mark.needs(AS_ROOT, Pypi("schemathesis==4.32.5"))]

OPTIONS = [
    "--checks=not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance",
    "--phases=examples,coverage,fuzzing",
    "--no-shrink",
    "--suppress-health-check=all",
    "--request-timeout=20",
    # The response to a watch never ends.
    "--exclude-path=/v1/locks/watch",
]


def test_every_response_is_documented_and_none_is_a_server_error(program, tmp_path):
    seed = os.environ.get("LOCKSTEAD_TEST_SEED") or 1
    examples = os.environ.get("LOCKSTEAD_TEST_EXAMPLES") or 50
    # Some requests add members with made-up addresses. The node must not be able to reach those.
    with private_network(), Cluster(1, program, tmp_path / "cluster") as cluster:
        (node,) = cluster.nodes
        document = json.dumps(node.ok("/openapi.json"))
        # A made-up request could otherwise wait five minutes for its lock.
        capped = document.replace('"maximum": 300000', '"maximum": 100')
        assert capped != document, "the document has no longest wait"
        (tmp_path / "openapi.json").write_text(capped)

        options = [*OPTIONS, f"--url={node.url}", f"--seed={seed}", f"--max-examples={examples}"]
        run("schemathesis", "run", "openapi.json", *options, cwd=tmp_path, timeout=3_600)
        assert node.is_running


def test_the_responses_about_steps_are_documented(program, tmp_path):
    """Made-up requests never name an owner's hold, so they get only refusals from that route."""
    with Cluster(1, program, tmp_path / "cluster") as cluster:
        run("python3", Path(__file__).with_name("steps.py"), cluster.endpoints, cwd=tmp_path)
