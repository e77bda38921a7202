"""The link between pytest and the scheduler. Each `@case` becomes one test for each client."""

import os
from collections.abc import Iterator
from contextlib import suppress

import pytest

from tests.clients.conformance.registry import LeftOut
from tests.clients.conformance.scheduler import Run, Scheduler
from tests.support.balancers import BALANCERS
from tests.support.cluster import Cluster
from tests.support.languages import CLIENTS, TOOLS
from tests.support.tools import Missing

# A lock that is released while no node leads goes to whoever asks the next leader first.
ABOUT_ORDER = "in_the_order_of_arrival", "keeps_its_place", "in_turn", "after_a_minute"


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    runs = []
    for language in CLIENTS:
        for balancer in dict.fromkeys(metafunc.config.getoption("through") or [None]):
            run = Run(metafunc.function, language, balancer)
            marks = [pytest.mark.needs(TOOLS[language], *([BALANCERS] if balancer else []))]
            if because := why_left_out(run, metafunc.config):
                marks = [pytest.mark.skip(reason=because)]
            runs.append(pytest.param(run, id=f"{language}-{balancer}" if balancer else language, marks=marks))
    metafunc.parametrize("t", runs)


def why_left_out(run: Run, config: pytest.Config) -> str | None:
    if run.balancer and (run.is_disturbing or run.kind_of_cluster is not Cluster):
        return "it does not go through the load balancer"
    if config.getoption("kill_leader") and run.case.__name__.endswith(ABOUT_ORDER):
        return "a failover changes the order of the waiters"
    return getattr(run.case, "left_out", {}).get(run.language)


def run_of(item: pytest.Item) -> Run | None:
    run = item.callspec.params.get("t") if hasattr(item, "callspec") else None
    return run if isinstance(run, Run) else None


@pytest.fixture(scope="package", autouse=True)
def scheduler(request, program, driver_command, tmp_path_factory) -> Iterator[None]:
    runs = [run for item in request.session.items if (run := run_of(item)) and not item.get_closest_marker("skip")]
    commands = {}
    for language in sorted({run.language for run in runs}):
        # Each test of that language reports what is missing.
        with suppress(Missing):
            commands[language] = driver_command(language)
    with Scheduler(program, commands, tmp_path_factory.mktemp("conformance")) as started:
        started.begin([run for run in runs if run.language in commands], request.config.getoption("kill_leader"))
        yield


def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool:
    try:
        run_of(pyfuncitem).outcome.result()
    except LeftOut as because:
        # The mark keeps it out of `--skips`, which lists what this machine lacks.
        pyfuncitem.add_marker("skip")
        pytest.skip(str(because))
    except Missing as missing:
        if os.environ.get("CI"):
            raise
        pytest.skip(str(missing))
    return True


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item):
    """`--durations` shows how long a case has run, and not how long pytest has waited for it."""
    report = yield
    if report.when == "call":
        report.duration = run_of(item).seconds
    return report
