"""Streams that a node doesn't send on demand, and the ways to stop a watch."""

import asyncio
import json
import logging
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from support import TIMEOUT, Proxy, eventually, response

import lockstead
from lockstead import _events
from lockstead._transport import connections

NAME = "ü\u2028🔒"
HOLD = json.dumps({"name": NAME, "fence": 7, "why": "new reason"}, ensure_ascii=False)
STATE = 'event: state\ndata: {"holds":[]}\nid: 1\n\n'
ENDED = f"event: ended\ndata: {HOLD}\nid: 9\n\n"


def stream(body: str, **headers: object) -> bytes:
    """The connection stays open, unless there is the header `closing`."""
    fields = {"content_type": "text/event-stream", "lockstead_cluster": "c", "content_length": None, **headers}
    return response(200, body.encode(), **fields)


def chunked(body: str, size: int) -> bytes:
    data = body.encode()
    parts = [data[start : start + size] for start in range(0, len(data), size)]
    return stream("", transfer_encoding="chunked") + b"".join(
        b"%x\r\n%s\r\n" % (len(one), one) for one in [*parts, b""]
    )


def refusal(status: int, code: str) -> bytes:
    return response(status, json.dumps({"error": {"code": code, "message": code}}).encode(), lockstead_cluster="c")


def play(proxy: Proxy, *answers: bytes) -> None:
    """The last answer is repeated."""
    proxy.answer = lambda _: answers[min(len(proxy.asked), len(answers)) - 1]


@pytest.fixture
def take(result: Callable[[Any], Any]) -> Callable[[Any], lockstead.WatchEvent]:
    return lambda watch: next(watch) if isinstance(watch, lockstead.Watch) else result(watch.__anext__())


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_bytes_may_come_one_by_one(proxy, kind, take, monkeypatch, line_end):
    def one_byte(connection):
        try:
            return connection.socket.recv(1)
        except BlockingIOError:
            return None

    monkeypatch.setattr(connections.Connection, "receive", one_byte)
    play(proxy, chunked(f"{STATE}: alive\n\n{ENDED}".replace("\n", line_end), 17))
    watch = kind(proxy.url).watch(NAME)
    assert take(watch) == lockstead.WatchEvent("state", "1")
    assert take(watch) == lockstead.WatchEvent("ended", "9", hold=json.loads(HOLD))
    assert len(proxy.asked) == 1


@pytest.mark.parametrize(
    ("rest", "after"),
    [
        (": alive\nid: 2&\n\n: alive\n\n", "2%26"),
        ("event: new type\ndata: no JSON\nid: 3\n\n", "3"),
        (ENDED[:-1], "1"),
        ("event: held\ndata: []\nid: 4\n\n", "1"),
        (f"event: end\ndata: {{}}\n\n{ENDED}", "1"),
    ],
)
def test_it_resumes_after_the_last_whole_block(proxy, kind, take, rest, after):
    play(proxy, chunked(STATE + rest, 1000), stream(ENDED))
    watch = kind(proxy.url).watch("a", renewals=True)
    assert [take(watch).id, take(watch).id] == ["1", "9"]
    assert proxy.asked[-1].path == f"/v1/locks/watch?name=a&renewals=true&after={after}"


def test_an_outage_outlasts_the_timeout_and_is_logged_once(proxy, take, caplog):
    troubles = [refusal(429, "overloaded"), response(403, b"<html>"), response(200, b"{}", lockstead_cluster="c")]
    play(proxy, stream(STATE, closing=1), *troubles, stream(ENDED, closing=1), refusal(403, "forbidden"))
    watch = lockstead.Client(proxy.url, timeout=0).watch("a")
    assert [take(watch).id, take(watch).id] == ["1", "9"]
    with pytest.raises(lockstead.Refused, match="forbidden"):
        take(watch)
    assert [record.levelno for record in caplog.records] == [logging.WARNING]


def test_an_outage_is_reported_once_and_a_stream_without_a_block_does_not_end_it(proxy, kind, take):
    empty = stream(ENDED[:-1], closing=1)
    play(proxy, stream(STATE, closing=1), empty, refusal(503, "no_leader"), empty, stream(f": alive\n\n{ENDED}"))
    watch = kind(proxy.url).watch("a", outages=True)
    events = [take(watch) for _ in range(4)]
    expected = [("state", "1"), ("disconnected", "1"), ("reconnected", "1"), ("ended", "9")]
    assert [(event.type, event.id) for event in events] == expected
    assert [event.message for event in events] == ["", f"{proxy.url}: the connection was closed", "", ""]


def test_a_silent_stream_is_left(proxy, take, monkeypatch):
    monkeypatch.setattr("lockstead._watch.stream.SILENCE_MAX", 0.2)
    play(proxy, stream(STATE), stream(ENDED))
    watch = lockstead.Client(proxy.url).watch("a")
    assert [take(watch).id, take(watch).id] == ["1", "9"]


def test_the_first_stream_has_the_usual_timeout(proxy, kind, take):
    play(proxy, refusal(503, "no_leader"))
    with pytest.raises(lockstead.Unavailable, match=f"{proxy.url}: no_leader"):
        take(kind(proxy.url, timeout=0.2).watch("a"))
    assert len(proxy.asked) < 10


def test_a_line_has_a_limit(proxy, take, monkeypatch):
    monkeypatch.setattr(_events, "LINE_BYTES_MAX", 1 << 20)
    play(proxy, stream("data: " + "x" * (1 << 20)))
    with pytest.raises(lockstead.Unavailable, match="larger than 1 MiB"):
        take(lockstead.Client(proxy.url).watch("a"))


@pytest.mark.parametrize("wrong", [{"name": None}, {"renewals": "no"}, {"outages": 1}, {"after": 7}])
def test_a_wrong_argument_raises_at_once(kind, wrong):
    with pytest.raises(TypeError, match=next(iter(wrong))):
        kind().watch(**{"name": "a", **wrong})


def test_a_dropped_watch_closes_its_connection(proxy, kind, take):
    play(proxy, stream(STATE))
    before, watch = set(connections._open), kind(proxy.url).watch("a")
    take(watch)
    (connection,) = set(connections._open) - before
    del watch
    assert connection.socket.fileno() == -1


def test_another_thread_can_end_the_loop(proxy, caplog):
    play(proxy, stream(""))
    with ThreadPoolExecutor() as pool:
        with lockstead.Client(proxy.url).watch("a") as watch:
            events = pool.submit(list, watch)
            eventually(lambda: proxy.asked)
        assert events.result(TIMEOUT) == []
    assert not caplog.records


def test_a_cancelled_wait_loses_no_event_and_another_task_can_end_the_loop(name):
    async def follow():
        client = lockstead.AsyncClient(timeout=TIMEOUT)
        async with client.watch(name) as watch:
            assert (await watch.__anext__()).holds == []
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(watch.__anext__(), 0.05)
            await client.acquire(name)
            assert (await watch.__anext__()).type == "held"
            waiting = asyncio.ensure_future(watch.__anext__())
            await asyncio.wait({waiting}, timeout=0.05)
        with pytest.raises(StopAsyncIteration):
            await waiting

    asyncio.run(follow())
