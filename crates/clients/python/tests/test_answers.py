"""What proxies and slow links do to answers."""

import json
import threading

import pytest
from support import TIMEOUT, eventually, forward, response

import lockstead

GATEWAY = json.dumps({"error": {"code": "forbidden", "message": "\x1b[2J" + "no " * 1000}}).encode()
SPOILT = {
    "cut": lambda said: said.whole(closing=1)[:-20],
    "cut in its head": lambda said: said.whole(closing=1).partition(b"\r\n\r\n")[0],
    "no last chunk": lambda said: chunked(said, closing=1)[:-5],
    "too long": lambda said: said.whole(content_length=1 << 40),
    "unsigned": lambda said: said.whole(lockstead_cluster=None),
    "empty": lambda said: said._replace(body=b"{}").whole(),
    "deep": lambda said: said._replace(body=b"[" * 100_000).whole(),
    "wrong type": lambda said: said._replace(body=json.dumps({**json.loads(said.body), "fence": "7"}).encode()).whole(),
    "gateway": lambda _: response(403, GATEWAY),
    "redirect": lambda _: response(307, b"", location="/elsewhere"),
    "garbage": lambda _: b"\0\xff\r\n",
    "nothing": lambda _: b"",
}


def chunked(said, **headers):
    body = b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in (said.body[:9], said.body[9:], b""))
    return said._replace(body=body).whole(content_length=None, transfer_encoding="chunked", **headers)


@pytest.mark.parametrize("how", SPOILT)
def test_a_spoilt_answer_is_asked_for_again(kind, result, proxy, client, name, how):
    def answer(asked):
        is_first = asked.path.endswith("acquire") and len(proxy.bodies("acquire")) == 1
        return SPOILT[how](forward(asked)) if is_first else b"HTTP/1.1 103 Hints\r\n\r\n" + chunked(forward(asked))

    proxy.answer = answer
    client.release(name, result(kind(proxy.url, timeout=TIMEOUT).acquire(name)))
    assert len(proxy.bodies("acquire")) > 1
    assert len({body["request_id"] for body in proxy.bodies("acquire")}) == 1


def test_a_proxy_s_text_is_shortened_and_harmless(proxy, name):
    proxy.answer = lambda _: response(403, GATEWAY)
    with pytest.raises(lockstead.Unavailable, match=r"^[ -~]{50,400}$"):
        lockstead.Client(proxy.url, timeout=0.1).lock(name, wait=7200)


def test_a_slow_try_stays_open_and_wins(kind, result, proxy, name):
    second = threading.Event()

    def answer(asked):
        if len(proxy.bodies("acquire")) > 1:
            second.set()
            return proxy.hang()
        if asked.path.endswith("acquire"):
            second.wait(TIMEOUT)
        return forward(asked).whole()

    proxy.answer = answer
    assert result(kind(proxy.url).acquire(name))


def test_a_grant_behind_a_refusal_is_released(proxy, client, name):
    def answer(asked):
        said, count = forward(asked), len(proxy.bodies("acquire"))
        return {1: b"", 2: said._replace(status=403, body=GATEWAY).whole()}.get(count, said.whole())

    proxy.answer = answer
    with pytest.raises(lockstead.Refused):
        lockstead.Client(proxy.url).acquire(name, ttl=3600)
    eventually(lambda: client.get(name) is None)


def test_a_grant_that_is_over_when_it_arrives_is_asked_for_anew(proxy, client, name):
    def answer(asked):
        said = forward(asked)
        if asked.path.endswith("acquire") and asked.body["request_id"] == proxy.bodies("acquire")[0]["request_id"]:
            said = said._replace(body=json.dumps({**json.loads(said.body), "expires_in_ms": 5}).encode())
        return said.whole()

    proxy.answer = answer
    with lockstead.Client(proxy.url, timeout=TIMEOUT).lock(name) as lock:
        assert lock.held


@pytest.mark.parametrize("there", ["a web server", "another cluster", "silence"])
def test_a_hint_that_leads_elsewhere_gets_no_secret_and_ends_no_call(new_proxy, name, there):
    given, hinted = new_proxy(), new_proxy()
    hinted.answer = {
        "a web server": lambda _: response(404, b"<html>"),
        "another cluster": lambda asked: forward(asked).whole(lockstead_cluster="0" * 32),
        "silence": lambda _: hinted.hang(),
    }[there]

    def answer(asked):
        is_down = asked.body and not hinted.asked
        return response(502, b"") if is_down else forward(asked).whole(lockstead_leader=hinted.url)

    given.answer = answer
    assert lockstead.Client(given.url, timeout=TIMEOUT).acquire(name)
    assert {asked.path for asked in hinted.asked} == {"/livez"}


def test_a_hint_that_leads_to_our_cluster_stands_in_for_the_endpoints(new_proxy, name):
    given, hinted = new_proxy(), new_proxy()
    given.answer = lambda asked: b"" if asked.body else forward(asked).whole(lockstead_leader=hinted.url)
    assert lockstead.Client(given.url, timeout=TIMEOUT).acquire(name)
    assert hinted.asked[0].path == "/livez"


def test_connections_are_kept(kind, result, proxy, name):
    client = kind(proxy.url, timeout=TIMEOUT)
    for _ in range(20):
        result(client.get(name))
    assert len({asked.port for asked in proxy.asked}) < len(proxy.asked) - 10
