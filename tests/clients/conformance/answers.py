"""Cases about responses: only a whole one from a node decides, and it may contain what a client doesn't know yet."""

import json
import time
from contextlib import contextmanager
from dataclasses import replace

from tests.clients.conformance.registry import case, needs_a_lasting_client
from tests.support.expect import FENCE, TOKEN, Like, Unexpected, above, containing, eventually, expect
from tests.support.messages import Response

ACQUIRE, RENEW, RELEASE, CANCEL = (f"/v1/locks/{call}" for call in ("acquire", "renew", "release", "cancel"))


def html(status, **headers):
    return Response(status, b"<html><h1>Sorry</h1></html>", {"content-type": "text/html", **headers})


def gateway(status, body):
    return Response(status, json.dumps(body).encode(), {"content-type": "application/json"})


# What a client may get in place of a node's response.
SPOILED = {
    "half a head": lambda real: real.encode()[:30],
    "half a body": lambda real: real.encode()[: -len(real.body) // 2],
    "JSON that is shorter than announced": lambda real: replace(real, body=real.body + b"\n").encode()[:-1],
    "no last chunk": lambda real: real.encode_in_chunks().removesuffix(b"0\r\n\r\n"),
    "no HTTP": lambda _: b"SSH-2.0-OpenSSH_9.2\r\n\r\n",
    "a node's headers with an array": lambda real: replace(real, body=b"[]"),
    "HTML with 200": lambda _: html(200),
    "HTML with 403": lambda _: html(403),
    "HTML with 502": lambda _: html(502),
    "a redirect": lambda _: html(307, location="/login"),
    "a gateway's 200": lambda _: gateway(200, {"status": "ok"}),
    "a gateway's 401": lambda _: gateway(401, {"message": "Unauthorized"}),
    "a gateway's 404": lambda _: gateway(404, {"error": {"code": "not_found", "message": "no route"}}),
    "a gateway's 409": lambda _: gateway(409, {"error": "conflict"}),
    "a gateway's 429": lambda _: gateway(429, {"error": {"code": 429, "message": "slow down"}}),
    "a gateway's 504": lambda _: gateway(504, {"error": {"code": "timeout", "message": "upstream timed out"}}),
}


@contextmanager
def spoiled_once(link, path, what, spoil):
    """The call in the block has to send its request again, and must not follow a redirect."""
    link.requests.clear()
    link.spoil_answer_to(path, lambda _, real: spoil(real))
    try:
        yield
        expect(
            {"requests": len(link.asked(path)), "redirected": link.asked("/login")}, requests=above(1), redirected=[]
        )
    except Unexpected as error:
        raise Unexpected(f"after {what}: {error}") from None


@case
def an_acquire_is_repeated_with_its_request_id_until_a_whole_answer_comes_from_a_node(t):
    link = t.link()
    client = t.client(link.url)
    wrong_types = {
        "a fence that is a string": lambda real: with_fields(real, fence="7"),
        "a token that is null": lambda real: with_fields(real, token=None),
    }
    for number, (what, spoil) in enumerate((SPOILED | wrong_types).items()):
        lock = f"{t.lock()}/{number}"
        with spoiled_once(link, ACQUIRE, what, spoil):
            taken = client("acquire", name=lock, wait=number % 2 * 60)
            expect(taken, token=TOKEN)
            expect({"ids": len({request.fields["request_id"] for request in link.asked(ACQUIRE)})}, ids=1)
            expect(t.cluster.ask(RENEW, {"name": lock, "token": taken["token"]}), fence=FENCE)


def with_fields(response, **fields):
    return replace(response, body=json.dumps(json.loads(response.body) | fields).encode())


@case
def a_renewal_is_repeated_until_a_whole_answer_comes_from_a_node(t):
    link, lock = t.link(), t.lock()
    client, held = t.client(link.url), t.cluster.hold(lock)
    for what, spoil in SPOILED.items():
        with spoiled_once(link, RENEW, what, spoil):
            expect(client("renew", name=lock, token=held["token"]))


@case
def a_release_is_repeated_until_a_whole_answer_comes_from_a_node(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url)
    for what, spoil in SPOILED.items():
        held = t.cluster.hold(lock)
        with spoiled_once(link, RELEASE, what, spoil):
            expect(client("release", name=lock, token=held["token"]))


@case
def an_answer_in_chunks_and_with_capitals_in_its_headers_is_whole(t):
    link, lock = t.link(), t.lock()

    def rewrite(request):
        real = link.forward(request)
        return replace(real, headers={name.title(): value for name, value in real.headers.items()}).encode_in_chunks()

    link.rule = rewrite
    client = t.client(link.url)
    taken = client("lock", name=lock)
    expect(taken, fence=FENCE)
    expect(client("acquire", name=lock), error="held", fences=[taken["fence"]])
    expect(client("unlock", name=lock))
    expect(t.cluster.get(lock), fences=[])


@case
def held_and_not_holder_count_even_if_a_proxy_drops_the_headers_of_errors(t):
    link, lock = t.link(), t.lock()

    def drop_headers(request):
        real = link.forward(request)
        return real if real.status == 200 else gateway(real.status, json.loads(real.body))

    link.rule = drop_headers
    client, held = t.client(link.url), t.cluster.hold(lock)
    expect(client("acquire", name=lock), error="held", fences=[held["fence"]])
    expect(client("renew", name=lock, token="0" * 32), error="not_holder")
    expect(client("get", name=f"{lock}/free"), fences=[])


@case
@needs_a_lasting_client
def a_wait_outlasts_a_gateway_that_has_lost_its_route_once_a_node_has_answered(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url, timeout=2)
    eventually("a node has answered", lambda: "fences" in client("get", name=lock))
    link.rule = lambda _: html(404)
    client.begin("lock", name=lock, wait=100)
    time.sleep(4)  # Longer than the timeout.
    link.serve()
    expect(client.answer(), fence=FENCE)


@case
def the_text_of_a_proxy_reaches_a_message_only_short_and_without_control_characters(t):
    link, text = t.link(), "\x1b[2J\x07" + "sorry " * 20_000
    client = t.client(link.url, timeout=2)
    harmless = Like("a short, plain text", lambda seen: len(seen) < 2_000 and not {"\x1b", "\x07"} & set(seen))
    for response in Response(502, text.encode()), gateway(400, {"error": {"code": "bad", "message": text}}):
        link.answer_changes_with(response)
        expect(client("acquire", name=t.lock()), error="unavailable", message=harmless)


@case
def unknown_fields_and_unknown_values_of_mode_and_why_are_tolerated(t):
    link, lock = t.link(), t.lock()

    def of_a_newer_node(request):
        real = with_fields(link.forward(request), newer={"field": [1]})
        body = real.body.replace(b'"exclusive"', b'"semaphore"').replace(b'"broken"', b'"revoked"')
        return replace(real, body=body)

    link.rule = of_a_newer_node
    client, held = t.client(link.url), t.cluster.hold(lock)
    for _ in "held", "broken":
        expect(client("acquire", name=lock), error="held", fences=[held["fence"]])
        expect(client("get", name=lock), fences=[held["fence"]])
        expect(client("list", prefix=lock), names=[lock])
        t.cluster.break_lock(lock, held["fence"])
    expect(client("with", name=f"{lock}/free", work=0), fence=FENCE)


@case
def an_unknown_error_of_a_node_is_a_refusal_with_4xx_and_is_tried_again_with_5xx(t):
    link, lock = t.link(), t.lock()
    client = t.client(link.url)
    link.refuse(422, code="newer_rule", message="a newer rule forbids it")
    expect(client("acquire", name=lock, wait=100), error="refused", message=containing("a newer rule forbids it"))
    link.serve()
    link.refuse(507, code="newer_trouble", message="try again")
    client.begin("acquire", name=lock, wait=100)
    eventually("the client has asked twice", lambda: link.refused >= 2)
    link.serve()
    expect(client.answer(), token=TOKEN)
