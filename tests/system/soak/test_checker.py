"""What the soak's fault excuses, and what it doesn't."""

import json

import pytest

from tests.support.expect import Unexpected
from tests.support.product import under_test
from tests.system.soak.checker import Checker, add_fault, expect_sound

HEADER = {"format": 1, "seed": 1, "nodes": 3, "tick_ms": 250}
WAIT_FOR_A_FREE_LOCK = {
    "record": "call",
    "id": 1,
    "client": 1,
    "node": 3,
    "lock": "free",
    "op": {"kind": "acquire", "ttl_ms": 1_000, "wait_ms": 3_000, "request_id": "one"},
    "sent_us": 7_000_000,
    "received_us": 10_100_000,
    "answer": {
        "kind": "granted",
        "token": "a",
        "fence": 1,
        "ttl_ms": 1_000,
        "expires_in_ms": 990,
        "waited_ms": 2_900,
        "renewed": False,
    },
}


@pytest.fixture
def history(tmp_path):
    file = tmp_path / "history.jsonl"
    file.write_text(f"{json.dumps(HEADER)}\n{json.dumps(WAIT_FOR_A_FREE_LOCK)}\n")
    return file


@pytest.fixture
def checker(tmp_path):
    return Checker(under_test().chaos, tmp_path / "window", noise_ms=1_000)


def test_a_waiter_may_miss_a_free_lock_while_a_node_is_cut_off(history, checker):
    add_fault(history, end_seconds=10)
    checker.check(history)


def test_a_waiter_must_get_a_free_lock_after_the_repair(history, checker):
    add_fault(history, end_seconds=4)
    with pytest.raises(Unexpected, match="blocked by nobody"):
        checker.check(history)


@pytest.mark.parametrize(
    ("finding", "message"), [({"recovered": False}, "did not serve again"), ({"broken": ["a panic"]}, "a panic")]
)
def test_the_fault_excuses_nothing_that_the_history_lacks(finding, message):
    sound = {"recovered": True, "broken": []}
    expect_sound(sound)
    with pytest.raises(Unexpected, match=message):
        expect_sound(sound | finding)
