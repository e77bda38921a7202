"""The quantiles of the dashboard, the alerts and the manual are true to known times.

promtool evaluates each query on the buckets of a real node, as they would be if every operation took the same time. The
error is greatest at the ends of a bucket and of the range, so those are the times that it tries.
"""

import json
import math
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.expect import Unexpected
from tests.support.product import under_test
from tests.support.tools import PROMETHEUS, Debian

pytestmark = pytest.mark.needs(Debian("strace"), PROMETHEUS)

YEAR = 365 * 86_400
# The ranges of docs/metrics.md, in seconds. Waits and holds are whole milliseconds, so they may also be 0.
RANGES = {
    "wait": (0.001, YEAR),
    "hold": (0.001, YEAR),
    "commit": (0.000_002, 400),
    "log_sync": (0.000_002, 400),
    "http_request": (0.000_5, 10),
}
# Users' queries may name these as `le`.
RELEASED_BOUNDS = {
    **{kind: [0.001 * 4**power for power in range(14)] for kind in ("wait", "hold", "prefix_wait", "prefix_hold")},
    "commit": [0.000_1 * 2**power for power in range(16)],
    "log_sync": [0.000_05 * 2**power for power in range(16)],
    "http_request": [0.000_5, 0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1, 5, 30, 120, 305],
}
QUANTILE = r"histogram_quantile\(.*?\]\)+"


def text_of(*patterns: str) -> str:
    """The files as one line, with the queries as Prometheus gets them."""
    files = [file for pattern in patterns for file in sorted(under_test().tree.glob(pattern))]
    text = " ".join(word for file in files for word in file.read_text().split())
    return text.replace('\\"', '"').replace("$__rate_interval", "5m")


def kind_of(query: str) -> str:
    return re.search(r"lockstead_(\w+)_seconds_bucket", query)[1]


def name_of(query: str) -> str:
    return kind_of(query) + "-" + re.search(r"[\d.]+", query)[0]


RULES = text_of("deploy/prometheus/*.yml")
QUERIES = re.findall(QUANTILE, RULES + text_of("deploy/grafana/*.json", "docs/*.md"))
ALERTS = re.findall(rf"({QUANTILE}) > ([\d.]+)", RULES)
# The web page computes these itself.
OF_THE_PAGE = [f"histogram_quantile({q}, rate(lockstead_http_request_seconds_bucket{{}}[5m]))" for q in (0.5, 0.99)]


def test_each_quantile_is_found():
    assert len(QUERIES) > len(ALERTS) == RULES.count("histogram_quantile(") > 0
    assert all(query.count("histogram_quantile(") == 1 for query in QUERIES)


@pytest.mark.parametrize("query", QUERIES + OF_THE_PAGE, ids=name_of)
def test_a_quantile_is_within_a_factor_of_two(query, sample_run, tmp_path):
    check_quantile(query, sample_run.metrics, tmp_path)


@pytest.mark.parametrize("bounds", [r"0\.0", r"0\.002", r"\d{6,}\.\d+"], ids=["first", "inner", "last"])
def test_missing_buckets_are_found(bounds, sample_run, tmp_path):
    query = "histogram_quantile(0.99, rate(lockstead_hold_seconds_bucket{}[5m]))"
    doctored = re.sub(f'le="{bounds}"', "", sample_run.metrics)
    with pytest.raises(Unexpected):
        check_quantile(query, doctored, tmp_path)


@pytest.mark.parametrize(("query", "threshold"), ALERTS, ids=[name_of(query) for query, _ in ALERTS])
def test_an_alert_fires_only_above_its_threshold(query, threshold, sample_run, tmp_path):
    def verdict(shown: str, seconds: float) -> str:
        return f"{shown} {'>' if seconds > float(threshold) else '<='} {threshold}"

    times = [float(threshold) * factor for factor in (0.001, 0.999, 1, 1.001, 100_000)]
    check(query, times, verdict, sample_run.metrics, tmp_path)


@pytest.mark.parametrize("kind", RELEASED_BOUNDS)
def test_the_released_buckets_stay(kind, sample_run):
    assert set(RELEASED_BOUNDS[kind]) <= set(bounds_of(kind, sample_run.metrics))


def bounds_of(kind: str, metrics: str) -> list[float]:
    return sorted({float(le) for le in re.findall(rf'lockstead_{kind}_seconds_bucket{{.*\ble="(.*?)"', metrics)})


def check_quantile(query: str, metrics: str, folder: Path) -> None:
    kind = kind_of(query).removeprefix("prefix_")
    shortest, longest = RANGES[kind]
    bounds = [bound for bound in bounds_of(kind_of(query), metrics) if shortest <= bound < longest]
    times = [shortest, *bounds, *(math.nextafter(bound, math.inf) for bound in bounds), longest]
    if kind in ("wait", "hold"):
        times.append(0)
    check(query, times, lambda shown, seconds: f"{shown} >= {seconds / 2} <= {seconds * 2}", metrics, folder)


def check(query: str, times: list[float], verdict: Callable[[str, float], str], metrics: str, folder: Path) -> None:
    """For each of the times, `verdict` turns the query into one that must have a result."""
    kind = kind_of(query)
    bounds = bounds_of(kind, metrics)
    series, checks = [], []
    for number, seconds in enumerate(times):
        for bound in bounds:
            name = f'lockstead_{kind}_seconds_bucket{{case="{number}", le="{bound}"}}'
            series.append({"series": name, "values": "0 1000" if seconds <= bound else "0 0"})
        shown = re.sub(r"_bucket\{.*\}\[", f'_bucket{{case="{number}"}}[', query)
        expression = f"count({verdict(shown, seconds)})"
        checks.append({"expr": expression, "eval_time": "1m", "exp_samples": [{"labels": "{}", "value": 1}]})
    # JSON is YAML.
    tests = {"tests": [{"interval": "1m", "input_series": series, "promql_expr_test": checks}]}
    (folder / "test.yml").write_text(json.dumps(tests))
    run("promtool", "test", "rules", folder / "test.yml")
