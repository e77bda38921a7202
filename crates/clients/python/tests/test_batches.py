"""Renewals that share a request. The proxy plays the node, and the clock moves only when a test moves it."""

import asyncio
import json
import time

import pytest
from support import TIMEOUT, Said

import lockstead

pytestmark = pytest.mark.skipif(not hasattr(time, "CLOCK_BOOTTIME"), reason="needs the clock of Linux")

TTL = 3200
RENEWED = {"fence": 1, "ttl_ms": TTL * 1000, "expires_in_ms": TTL * 1000}


def said(body, status=200, cluster="ours"):
    return Said(status, json.dumps(body).encode(), cluster).whole()


def refusal(status, code):
    return {"status": status, "body": {"error": {"code": code, "message": "no"}}}


def play_node(proxy, batch=lambda answers: said({"answers": answers}), renew=said):
    def answer(asked):
        if asked.path.endswith("batch"):
            return batch([{"status": 200, "body": {**one["renew"], **RENEWED}} for one in asked.body["operations"]])
        body = {"token": "t", **asked.body, **RENEWED, "waited_ms": 0, "renewed": False}
        return renew(body) if asked.path.endswith("renew") else said(body)

    proxy.answer = answer


def batch_sizes(proxy):
    return [len(body["operations"]) for body in proxy.bodies("batch")]


class Program:
    """Holds locks with either client."""

    def __init__(self, kind, result):
        self.kind, self.result, self.skipped, self.locks = kind, result, 0, []

    def connect(self, *proxies):
        self.client = self.kind([proxy.url for proxy in proxies], timeout=TIMEOUT)

    def take(self, count):
        for _ in range(count):
            self.locks.append(self.result(self.client.lock(str(len(self.locks)), ttl=TTL)))

    def skip(self, seconds):
        self.skipped += seconds
        # A new lock wakes the renewer, which would nap for a second.
        self.result(self.result(self.client.lock("waker", ttl=TTL)).release())

    def until(self, condition, pace=0):
        """`pace` is how far the clock moves between two looks."""
        end = time.monotonic() + TIMEOUT
        while not condition():
            assert time.monotonic() < end, "the condition never came true"
            self.skipped += pace
            self.result(asyncio.sleep(0.01))

    def until_renewed(self, pace=0):
        self.until(lambda: all(lock.valid_for > 0.9 * TTL or not lock.held for lock in self.locks), pace)


@pytest.fixture
def program(kind, result, monkeypatch, proxy):
    program = Program(kind, result)
    clocks = time.CLOCK_BOOTTIME, time.CLOCK_MONOTONIC, time.CLOCK_MONOTONIC_RAW
    starts = {clock: time.clock_gettime(clock) for clock in clocks}
    monkeypatch.setattr(time, "clock_gettime", lambda clock: starts[clock] + program.skipped)
    program.connect(proxy)
    yield program
    for lock in program.locks:
        if lock.held:
            result(lock.release())


# Both clients have the same renewer, and the conformance cases cover both.
threads_only = pytest.mark.parametrize("kind", [lockstead.Client])


def test_locks_that_are_nearly_due_join_a_batch_and_a_lone_one_goes_alone(program, proxy):
    play_node(proxy)
    for seconds in TTL / 64, TTL / 16:
        program.take(1)
        program.skipped += seconds
    program.take(1)
    program.skip(TTL * (1 / 4 - 1 / 16 - 1 / 64))
    program.until(lambda: program.locks[1].valid_for > 0.9 * TTL)
    program.skip(TTL / 12)
    program.until(lambda: program.locks[2].valid_for > 0.9 * TTL)
    assert batch_sizes(proxy) == [2]
    assert {body["name"] for body in proxy.bodies("renew")} == {"2"}


@threads_only
def test_a_batch_has_at_most_256_renewals(program, proxy):
    play_node(proxy)
    program.take(260)
    program.skip(TTL / 4)
    program.until_renewed()
    assert sorted(batch_sizes(proxy)) == [4, 256]


@threads_only
def test_each_answer_decides_only_its_own_lock(program, proxy):
    bad = [
        refusal(401, "unauthenticated"),
        refusal(413, "too_large"),
        refusal(403, "forbidden"),
        {"status": 200, "body": {"name": "another", **RENEWED}},
        {"status": "200", "body": {}},
        None,
    ]
    play_node(proxy, lambda answers: said({"answers": [answers[0], refusal(409, "not_holder"), *bad]}))
    program.take(8)
    program.skip(TTL / 4)
    program.until_renewed()
    assert [lock.lost_reason for lock in program.locks] == [None, "not_holder", *[None] * 6]
    assert {body["name"] for body in proxy.bodies("renew")} == set("234567")


@threads_only
@pytest.mark.parametrize(
    "failure",
    [
        said(refusal(404, "not_found")["body"], 404),
        said({"answers": [refusal(409, "not_holder")] * 3}),
        said({"answers": [refusal(409, "not_holder")] * 2}, cluster="theirs"),
        b"no HTTP",
    ],
    ids=["refused", "too many answers", "another cluster", "garbage"],
)
def test_single_calls_follow_a_failed_batch_without_a_warning(program, proxy, failure, caplog):
    play_node(proxy, lambda _: failure)
    program.take(2)
    for batches in [2], [2, 2]:  # The pause is over by the second round.
        program.skip(TTL / 4)
        program.until_renewed()
        assert batch_sizes(proxy) == batches
    assert all(lock.held for lock in program.locks)
    assert "no answer to a batch" not in caplog.text


@threads_only
def test_another_node_renews_the_locks_of_a_silent_batch(program, proxy, new_proxy):
    other = new_proxy()
    play_node(proxy, lambda _: proxy.hang())
    play_node(other)
    program.connect(proxy, other)
    program.take(2)
    program.skip(TTL / 4)
    program.until(lambda: proxy.bodies("batch"))
    # Without a new lock, whose answer would make the silent node the first choice again.
    program.skipped += 1
    program.until_renewed()
    assert (batch_sizes(other), other.bodies("renew")) == ([2], [])


NODE_FAILURES = {
    "closed": lambda _: b"",
    "503": lambda _: said(refusal(503, "no_leader")["body"], 503),
    "503 for each": lambda answers: said({"answers": [refusal(503, "no_leader")] * len(answers)}),
}


@threads_only
@pytest.mark.parametrize("failure", NODE_FAILURES)
def test_the_renewals_of_a_failed_batch_go_to_the_next_node_in_a_batch(program, new_proxy, failure):
    nodes = [new_proxy() for _ in range(3)]
    for node in nodes:
        play_node(node)
    program.connect(*nodes)
    program.take(4)
    for down in nodes:
        for node in nodes:
            play_node(node, *([NODE_FAILURES[failure]] if node is down else []))
        program.skipped += TTL / 4
        program.until_renewed()
    assert all(node.bodies("batch") for node in nodes[:2])
    assert [node.bodies("renew") for node in nodes] == [[], [], []]


@threads_only
def test_single_calls_take_over_if_only_batches_have_their_connections_closed(program, proxy):
    play_node(proxy, lambda _: b"")
    program.take(40)
    program.skip(TTL / 4)
    program.until_renewed(pace=0.005)
    assert len(batch_sizes(proxy)) < 20  # Without a pause, one lock would go alone beside each batch.


@threads_only
def test_the_late_answer_of_a_batch_counts_from_when_it_was_sent(program, proxy):
    def answer_after_the_single_calls(answers):
        while not proxy.bodies("renew") and not proxy.closed.wait(0.01):
            pass
        return said({"answers": answers})

    play_node(proxy, answer_after_the_single_calls, renew=lambda _: proxy.hang())
    program.take(2)
    program.skip(TTL / 4)
    program.until(lambda: proxy.bodies("batch"))
    program.skip(100)
    program.until_renewed()
    assert all(0.9 * TTL < lock.valid_for < TTL - 100 for lock in program.locks)
