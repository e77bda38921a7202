"""Cases about watches. A driver has at most one watch, and reads from it only during `next`.

    watch      opens a watch of "name", or of "prefix" (may be empty); optional "renewals": true, "outages": true and
               "after": an id. Answers {}. It may connect at once or at the first `next`, so either may give the error.
    next       waits for the next event, and answers with "type" and "id", and
                   for "state"  "holds": a list of holds
                   for "disconnected" and "reconnected": nothing more
                   otherwise    "hold": one hold
               A hold is {"name", "fence", "why"}; "why" is null or absent unless the type is "ended".
    unwatch    stops the watch in the usual way of the language, and answers {}. The driver goes on running.

Errors are as for the other ops. A wrong argument is "refused". The end of the input ends the driver, also with a watch open.
"""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

from tests.clients.conformance.cases import trusting
from tests.clients.conformance.registry import case, not_for
from tests.support.expect import Like, containing, eventually, expect
from tests.support.ports import free_port

WATCH = "/v1/locks/watch"
# Characters that mean something in a URL or in JSON, and one that ends a line in some languages.
ODD = 'ü 日本🔒 &#%2F+?="\\\u2028:'
ID = Like("an id", lambda seen: isinstance(seen, str) and seen)
END = b'event: end\ndata: {"error":{"code":"no_leader","message":"this node is stopping"}}\n\n'

needs_a_driver = not_for("cli", because="the command line's own tests cover `lockstead watch`")


def hold_of(granted, why=None):
    wanted = {"name": granted["name"], "fence": granted["fence"], "why": why}
    return Like(str(wanted), lambda seen: seen and all(seen.get(key) == value for key, value in wanted.items()))


def next_event(client):
    client.begin("next")
    return client.answer(within=40)


def expect_event(client, kind, granted, why=None):
    """Returns the event's id."""
    event = next_event(client)
    expect(event, type=kind, hold=hold_of(granted, why), id=ID)
    return event["id"]


def expect_state(client, *granted):
    """Returns the event's id."""
    event = next_event(client)
    expect(event, type="state", holds=[hold_of(one) for one in granted], id=ID)
    return event["id"]


def expect_refusal(client, word, **watched):
    seen = client("watch", **watched)
    if "error" not in seen:
        seen = next_event(client)
        expect(client("unwatch"))
    expect(seen | {"watched": watched}, error="refused", message=containing(word))


def renew(t, granted):
    t.cluster.ask("/v1/locks/renew", {"name": granted["name"], "token": granted["token"]})


@case
@needs_a_driver
def watch_of_an_odd_name_gives_its_state_and_then_its_changes(t):
    client, lock = t.client(), f"{t.lock()}/{ODD}"
    first = t.cluster.hold(lock)
    expect(client("watch", name=lock))
    expect_state(client, first)
    renew(t, first)
    t.cluster.hold(f"{lock}/another")
    t.cluster.release(first)
    expect_event(client, "ended", first, "released")
    # The client's other calls go on beside the watch.
    second = {"name": lock, "fence": client("lock", name=lock)["fence"]}
    expect_event(client, "held", second)
    expect(client("unlock", name=lock))
    expect_event(client, "ended", second, "released")


@case
@needs_a_driver
def watch_of_a_prefix_gives_all_its_locks_and_renewals_if_asked(t):
    client, prefix = t.client(), f"{t.lock()}/{ODD}/"
    first, second = t.cluster.hold(f"{prefix}1"), t.cluster.hold(f"{prefix}2")
    expect(client("watch", prefix=prefix, renewals=True))
    expect_state(client, first, second)
    t.cluster.hold(f"{t.lock()}/outside")
    renew(t, second)
    third = t.cluster.hold(f"{prefix}3")
    t.cluster.break_lock(first["name"], first["fence"], holder_is_dead=True)
    expect_event(client, "renewed", second)
    expect_event(client, "held", third)
    expect_event(client, "cooldown", first)
    expect_event(client, "ended", first, "broken")


@case
@needs_a_driver
def watch_after_an_id_loses_and_repeats_nothing(t):
    client, lock = t.client(), t.lock()
    expect(client("watch", name=lock))
    expect_state(client)
    first = t.cluster.hold(lock)
    t.cluster.release(first)
    last_id = expect_event(client, "held", first)
    expect(client("unwatch"))
    second = t.cluster.hold(lock)
    expect(client("watch", name=lock, after=last_id))
    expect_event(client, "ended", first, "released")
    expect_event(client, "held", second)


@case
@needs_a_driver
def watch_goes_on_at_another_endpoint_after_a_cut_and_loses_and_repeats_nothing(t):
    cuts = [
        lambda block: block,
        lambda block: block[: block.index("🔒".encode()) + 2],
        lambda block: block[:-1],  # The id has come, but the block is not whole.
        lambda _: END,
    ]
    names, left = [f"{t.lock()}/🔒{number}" for number in range(len(cuts) + 1)], dict(enumerate(cuts))

    def spoil(block):
        for number in list(left):
            if f"🔒{number}".encode() in block:
                return left.pop(number)(block)

    links = [t.link(t.cluster.nodes[number % len(t.cluster.nodes)]) for number in range(len(cuts) + 3)]
    for link in links:
        link.rule = partial(link.forward_stream, spoil=spoil)
    client = t.client(",".join(link.url for link in links))
    expect(client("watch", prefix=t.lock()))
    expect_state(client)
    for granted in [t.cluster.hold(name) for name in names]:
        expect_event(client, "held", granted)
    # With this header, a watch would not outlast a restore.
    pinned = any("lockstead-cluster" in request.headers for link in links for request in link.asked(WATCH))
    expect({"cuts_left": len(left), "names_the_cluster": pinned}, cuts_left=0, names_the_cluster=False)


def cut_off(t, links):
    """Ends the streams, and lets no new one open until each endpoint was asked twice."""
    for link in links:
        link.requests.clear()
        link.rule = lambda _, link=link: link.error(503, code="no_leader", message="no leader answered in time")
    for link in links:
        link.drop_connections()
    eventually("each endpoint is asked twice", lambda: all(len(link.asked(WATCH)) >= 2 for link in links), within=60)
    granted = t.cluster.hold(f"{t.lock()}/{len(links[0].clients)}")
    for link in links:
        link.rule = link.forward_stream
    return granted


def watch_through_links(t, **options):
    links = [t.link(port=free_port()), t.link(port=free_port())]
    for link in links:
        link.rule = link.forward_stream
    client = t.client(",".join(link.url for link in links))
    expect(client("watch", prefix=t.lock(), **options))
    expect_state(client)
    return client, links


@case
@needs_a_driver
def watch_reports_each_outage_and_its_end_if_asked(t):
    client, links = watch_through_links(t, outages=True)
    for _ in range(2):
        client.begin("next")
        with ThreadPoolExecutor(1) as pool:
            # Some clients read only during `next`, so the outage has to go on beside it.
            cutting = pool.submit(cut_off, t, links)
            expect(client.answer(within=40), type="disconnected", id=ID)
            expect(next_event(client), type="reconnected", id=ID)
            expect_event(client, "held", cutting.result())


@case
@needs_a_driver
def watch_reports_no_outage_unless_asked(t):
    client, links = watch_through_links(t)
    client.begin("next")
    granted = cut_off(t, links)
    expect(client.answer(within=40), type="held", hold=hold_of(granted))


@case
@needs_a_driver
def watch_reports_no_outage_while_one_endpoint_serves(t):
    client, links = watch_through_links(t, outages=True)
    in_use = next(link for link in links if not all(request.is_answered for request in link.asked(WATCH)))
    in_use.close()
    granted = t.cluster.hold(t.lock())
    event = next_event(client)
    if not t.kills:
        expect(event, type="held", hold=hold_of(granted))


@case
@needs_a_driver
def watch_gives_a_hold_again_when_its_owner_replaces_the_labels(t):
    client, body = t.client(), {"name": t.lock(), "owner": "me", "ttl_ms": 600_000}
    granted = t.cluster.ask("/v1/locks/acquire", body | {"metadata": {"address": "10.0.0.7"}})
    expect(client("watch", name=t.lock()))
    expect_state(client, granted)
    t.cluster.ask("/v1/locks/acquire", body | {"metadata": {"address": "10.0.0.7"}})
    t.cluster.ask("/v1/locks/acquire", body | {"metadata": {"address": "10.0.0.9"}})
    t.cluster.release(granted)
    expect_event(client, "held", granted)
    expect_event(client, "ended", granted, "released")


@case
@needs_a_driver
def watch_closes_its_connection_when_it_is_stopped(t):
    link = t.link()
    link.rule = link.forward_stream
    client = t.client(link.url)
    expect(client("watch", name=t.lock()))
    expect_state(client)
    expect(client("unwatch"))
    # Sooner than the node's next sign of life.
    eventually("the stream is closed", lambda: all(request.is_answered for request in link.asked(WATCH)), within=4)


@case
@needs_a_driver
def watch_with_a_wrong_argument_is_refused(t):
    client = t.client()
    expect_refusal(client, "name", name="")
    expect_refusal(client, "prefix", prefix="x" * 1_025)
    expect_refusal(client, "after", name=t.lock(), after="no id")


@case
@needs_a_driver
def watch_is_refused_if_no_node_knows_its_path(t):
    """Nodes answer like this if the endpoints have a wrong path."""
    links = [t.link(), t.link()]
    for link in links:
        link.rule = lambda _: links[0].error(404, code="not_found", message="no such path")
    expect_refusal(t.client(",".join(link.url for link in links)), "path", name=t.lock())
    expect({"asked": [bool(link.asked(WATCH)) for link in links]}, asked=[True, True])


@case
@needs_a_driver
def watch_over_https_shows_only_what_the_key_may_read(t):
    lock = f"watched/{t.lock()}"
    client = t.client(t.secured.endpoints, **trusting(t, allow="read:watched/*"))
    expect_refusal(client, "key", prefix="")
    expect(client("watch", name=lock))
    expect_state(client)
    expect_event(client, "held", t.secured.hold(lock))
