"""A control plane without hosts, in a sandbox. With a wider scope, the suites that follow would run in there too."""

import pytest

from tests.deploy.chart.control_plane import control_plane
from tests.support.sandbox import sandboxed


@pytest.fixture(scope="module")
def sandbox():
    with sandboxed() as entered:
        yield entered


@pytest.fixture(scope="module")
def api(sandbox, tmp_path_factory):
    with control_plane(sandbox, tmp_path_factory.mktemp("control-plane")) as started:
        yield started
