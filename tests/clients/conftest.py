"""The drivers, which the suites of the clients share."""

from collections.abc import Callable
from functools import cache
from pathlib import Path

import pytest

from tests.support.languages import command_of


@pytest.fixture(scope="session")
def driver_command(program: Path, tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], list]:
    """Gives the command of a language's driver, which it builds on first use."""
    folder = tmp_path_factory.mktemp("drivers")
    return cache(lambda language: command_of(language, program, folder, go_options=["-race"]))
