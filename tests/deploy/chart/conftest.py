"""Each module gets a control plane in a sandbox. With a wider scope, the suites that follow would run in there too."""

import os

import pytest

from tests.deploy.chart.control_plane import control_plane
from tests.support.sandbox import sandboxed


@pytest.fixture(scope="module")
def sandbox():
    with sandboxed() as entered:
        yield entered


@pytest.fixture(scope="module")
def api(sandbox, tmp_path_factory):
    folder = tmp_path_factory.mktemp("control-plane")
    with pytest.MonkeyPatch.context() as variables:
        # The caller's settings must not lead a test to a real cluster.
        for name in list(os.environ):
            if name.upper().startswith(("HELM_", "KUBE")):
                variables.delenv(name)
        for name in "HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME":
            variables.setenv(name, str(folder / "helm"))
        variables.setenv("KUBECONFIG", str(folder / "kubeconfig"))
        variables.setenv("KUBECACHEDIR", str(folder / "cache"))
        with control_plane(sandbox, folder) as started:
            yield started
