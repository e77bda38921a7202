"""A node whose limits on locks don't fit the memory limit of its cgroup says so, and names values that do."""

import re
from contextlib import contextmanager

import pytest

from tests.support.cgroups import ON_CGROUP_V1, after, cgroup_subtree
from tests.support.cluster import Cluster
from tests.support.tools import AS_ROOT

pytestmark = [pytest.mark.needs(AS_ROOT), ON_CGROUP_V1]

MIB = 1 << 20


@contextmanager
def limited_node(program, folder, limit_bytes):
    """Gives the node, and the file with its limit."""
    with cgroup_subtree() as subtree:
        memory = subtree.folders["memory"]
        limit = memory / "memory.limit_in_bytes"
        limit.write_text(str(limit_bytes))

        def join_cgroup(node):
            node.under = after([f"echo 0 >'{memory}/cgroup.procs'"])

        with Cluster(1, program, folder / "cluster", prepare=join_cgroup) as cluster:
            yield cluster.nodes[0], limit


def warnings_of_status(node):
    """`status` must exit with 0."""
    return re.findall("WARNING: .*", node.output(node.binary, "status"))


def test_the_values_that_a_node_names_end_its_warning(program, tmp_path):
    with limited_node(program, tmp_path, 512 * MIB) as (node, _):
        [logged] = re.findall("WARN.* (the memory limit is 512 MiB.*)", node.log.read_text())
        assert warnings_of_status(node) == [f"WARNING: node 1: {logged}."]

        node.shut_down()
        node.log.unlink()
        node.options += re.search(r"(--locks-max=\d+) (--bytes-max=\d+)", logged).groups()
        node.start()
        node.until_ready()
        assert "memory limit" not in node.log.read_text()
        assert warnings_of_status(node) == []


def test_a_node_says_that_no_values_fit_until_its_limit_is_raised(program, tmp_path):
    with limited_node(program, tmp_path, 128 * MIB) as (node, limit):
        assert "No values of these options fit" in node.log.read_text()
        [warning] = warnings_of_status(node)
        limit.write_text(str(MIB * int(re.search(r"can take a node to (\d+) MiB", warning)[1])))
        assert warnings_of_status(node) == []
