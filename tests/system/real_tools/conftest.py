"""A private network for each test's sshd, and a node in it."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.namespaces import private_network


@pytest.fixture
def network(program: Path) -> Iterator[None]:
    """The program is built first, because no registry can be reached from here."""
    with private_network():
        yield


@pytest.fixture
def cluster(program: Path, network: None, tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(1, program, tmp_path / "cluster") as started:
        yield started
