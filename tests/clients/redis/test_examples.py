"""The manual's examples for Redis libraries. Those in Java are in test_java.py."""

from pathlib import Path

import pytest

from tests.clients.redis.libraries import REDIS_PY, REDLOCK
from tests.support.examples import hosts, sources
from tests.support.examples.blocks import Example, all_examples, by_name
from tests.support.tools import NODE

EXAMPLES = by_name(filter(hosts.needs_redis, all_examples()))


@pytest.mark.needs(REDIS_PY, NODE, REDLOCK)
@pytest.mark.parametrize("example", list(EXAMPLES.values()), ids=list(EXAMPLES))
def test_an_example_works_on_two_hosts_in_turn(example: Example, program: Path, tmp_path: Path) -> None:
    print(f"The example is at {example}")
    (tmp_path / "node_modules").symlink_to(REDLOCK.modules)
    hosts.check(example, program, lambda localised: sources.write(localised, tmp_path))
