"""Cases about the leader's address, which may lead anywhere from where the client is."""

from dataclasses import replace

from tests.clients.conformance.answers import html
from tests.clients.conformance.registry import case
from tests.support.expect import FENCE, TOKEN, eventually, expect


def wrong_leaders(t):
    """An address that is silent, a web server, and a node of another cluster."""
    silent, web_server = t.link(), t.link()
    silent.rule = lambda request: request.never_answer()
    web_server.rule = lambda _: html(404)
    return silent, web_server, t.link(t.stranger.nodes[0])


def must_have_got_no_secret(leader):
    expect({"asked": {request.path for request in leader.requests} - {"/livez"}}, asked=set())


@case
def a_wrong_address_of_the_leader_does_not_disturb_calls(t):
    for number, leader in enumerate(wrong_leaders(t)):
        client, lock = t.client(t.link(leader=leader.url).url), f"{t.lock()}/{number}"
        token = client("acquire", name=lock)["token"]
        expect(client("renew", name=lock, token=token))
        expect(client("release", name=lock, token=token))
        expect(client("with", name=lock, work=2.5, ttl=8, wait=60), fence=FENCE)
        expect(t.cluster.get(lock), fences=[])
        must_have_got_no_secret(leader)


@case
def a_wrong_address_of_the_leader_does_not_end_a_call_while_the_endpoint_fails(t):
    for number, leader in enumerate(wrong_leaders(t)):
        link, lock = t.link(leader=leader.url), f"{t.lock()}/{number}"
        client = t.client(link.url, timeout=30)
        expect(client("get", name=lock), fences=[])
        busy = link.error(503, code="overloaded", message="too many requests")
        link.answer_changes_with(replace(busy, headers=busy.headers | {"lockstead-leader": leader.url}))
        client.begin("acquire", name=lock)
        eventually("the client has asked three times", lambda link=link: link.refused >= 3)
        link.serve()
        expect(client.answer(), token=TOKEN)
        must_have_got_no_secret(leader)
