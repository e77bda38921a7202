import pytest
from tests.deploy.chart.control_plane import control_plane


@pytest.fixture(scope="session")
def api(tmp_path_factory):
    with control_plane(tmp_path_factory.mktemp("control-plane")) as started:
        yield started
