"""All modules of this folder share one Kubernetes cluster. Each test gets a namespace and volumes of its own."""

import itertools
from contextlib import closing

import pytest

from tests.deploy.chart.pods.hosts import kubernetes as start_kubernetes
from tests.deploy.chart.pods.images import pack_busybox, pack_last_release
from tests.support.packaging import Image, make_release
from tests.support.product import LastRelease, under_test

numbers = itertools.count()


@pytest.fixture(scope="package")
def images(tmp_path_factory):
    """The archives, with that of the product under test first. They are made before the sandbox, which has no route."""
    folder = tmp_path_factory.mktemp("images")
    others = [pack_last_release(folder), pack_busybox(folder)]
    if isinstance(under_test(), LastRelease):
        return others
    make_release(folder, "image")
    [archive] = folder.glob("lockstead-*-image-*.tar")
    return [archive, *others]


@pytest.fixture(scope="package")
def packed_program(images, tmp_path_factory):
    """The administrator's `lockstead`, which is that of the image."""
    return Image(images[0], tmp_path_factory.mktemp("image") / "root").root / "lockstead"


@pytest.fixture(scope="package")
def kubernetes(images, tmp_path_factory):
    with start_kubernetes(tmp_path_factory.mktemp("kubernetes"), images) as started:
        yield started


@pytest.fixture
def cluster(kubernetes, packed_program, tmp_path):
    # It imports the client for Python, which is chosen only after pytest has loaded this file.
    from tests.deploy.chart.pods.cluster import Cluster

    # An earlier test may have left a host off or cordoned.
    kubernetes.boot_all()
    with closing(Cluster(kubernetes, f"test-{next(numbers)}", tmp_path, packed_program)) as cluster:
        yield cluster
        # pytest shows this only if the test has failed.
        print(cluster.report())
