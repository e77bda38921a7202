"""Cases about a cluster that is too old for `continued` and for cancels.

- Such a cluster keeps a place in the queue only after a wait of 45 s or more. So wait for 50 s at a time, and probe the
  node's `/livez` every second on another connection. Try `continued` again after a minute.
- Leave copies that don't wait open until the cancel is answered. If it is refused, release any grant that they bring and
  you don't use. If your call was refused or interrupted, send the acquire once more without a wait, and release its
  grant. With an `owner`, release nothing.
"""

import time

from tests.clients.conformance.answers import ACQUIRE, html
from tests.clients.conformance.registry import case, not_for
from tests.clients.conformance.slow import refuse_an_acquire_whose_second_copy_is_granted
from tests.support.cluster import Waiter
from tests.support.expect import above, between, eventually, expect

needs_fallbacks = not_for("java", because="it needs level 4")


@case
@needs_fallbacks
def a_long_wait_at_an_older_cluster_keeps_its_place(t):
    """A later reader fits beside the holder, so it would pass in the moment between two requests."""
    link, lock, reader = t.link(level=3), t.lock(), {"mode": "shared"}
    client, held = t.client(link.url), t.cluster.hold(lock, **reader)
    client.begin("lock", name=lock, also=[f"{lock}/2"], wait=200)
    t.cluster.until_place_is_safe(lock, 1)
    Waiter(t.cluster, lock, **reader)
    has_asked_again_at = time.monotonic() + 52

    def leads_after_50_s():
        queue = t.cluster.get(lock)["queue"] if time.monotonic() > has_asked_again_at else []
        return len(queue) == 2 and queue[0]["waiting_ms"] > 51_000

    eventually("the client is the first in the queue after 51 s", leads_after_50_s, within=90)
    t.cluster.release(held)
    expect(client.answer(), fence=above(held["fence"]))


@case
@needs_fallbacks
def a_wait_at_an_older_cluster_goes_on_while_its_probes_get_any_answer(t):
    link, lock = t.link(level=3, knows_later_levels=True), t.lock()
    client, held = t.client(link.url), t.cluster.hold(lock)
    client.begin("lock", name=lock, wait=100)
    t.cluster.until_waiting(lock, 1)
    expect(link.asked(ACQUIRE)[-1].fields, wait_ms=50_000)
    link.requests.clear()
    link.rule = lambda request: html(404) if request.path == "/livez" else link.forward(request)
    eventually("the client has probed its node five times", lambda: len(link.asked("/livez")) >= 5, within=60)
    # On a busy machine a probe may really be late.
    expect({"new_waits": len(link.asked(ACQUIRE))}, new_waits=between(0, 2))
    t.cluster.release(held)
    expect(client.answer(), fence=above(held["fence"]))


@case
@needs_fallbacks
def a_wait_at_an_older_cluster_goes_on_at_another_node_when_its_probes_are_silent(t):
    links, lock = [t.link(level=3), t.link(level=3)], t.lock()
    client, held = t.client(",".join(link.url for link in links)), t.cluster.hold(lock)
    client.begin("lock", name=lock, wait=100)
    t.cluster.until_waiting(lock, 1)
    hung, other = sorted(links, key=lambda link: all(request.is_answered for request in link.asked(ACQUIRE)))
    other.requests.clear()
    hung.rule = lambda request: request.never_answer()
    eventually("the client waits at the other node", lambda: other.asked(ACQUIRE), within=30)
    t.cluster.release(held)
    expect(client.answer(), fence=above(held["fence"]))


@case
@needs_fallbacks
def an_older_cluster_gets_back_what_the_second_copy_of_a_refused_acquire_was_granted(t):
    refuse_an_acquire_whose_second_copy_is_granted(t, t.link(level=3))


@case
@needs_fallbacks
def an_older_cluster_gets_back_a_grant_that_a_cancelled_acquire_has_not_seen(t):
    link, lock = t.link(level=3, knows_later_levels=True), t.lock()
    client = t.client(link.url)
    link.spoil_answer_to(ACQUIRE, lambda request, _: request.never_answer())
    seen = client("cancel", name=lock, wait=5, after=2)
    if "cancelled" not in seen:  # The signal was late, so the client has asked again.
        expect(client("unlock", name=lock))
    t.cluster.until_free(lock)
