"""Cases about scheduled jobs: one successful run for each period.

`lock` and `with` accept the keys `schedule`, `zone` and `at`. All times are RFC 3339, with any offset.

    lock, with     "period": when the period of this run began
    with           ends the run as done, or as failed if it has "fails"
    unlock         with "result": "done" or "failed" it ends the run so; without, it is a plain release
    error "held"   "already_done": true for that kind of error, with "period", and "success_fence" of the run that did it;
                   otherwise false or absent, and "holder_period" if the holder runs a period
    job            reads the record of "name". "found": false, or true with "schedule", "zone", "running", and
                   "success_fence" and "failure_fence" of the last such runs, each null or absent if there is none

For a wrong argument, a driver answers "refused" or ends with the error. The command line gets no `at`, and no `unlock`
without a result.
"""

import threading
import time
from datetime import datetime

from tests.clients.conformance.answers import ACQUIRE, RELEASE
from tests.clients.conformance.names import replace_file
from tests.clients.conformance.registry import case, not_for
from tests.clients.conformance.setting import Setting
from tests.clients.conformance.terms import expect_refusals
from tests.support.expect import FENCE, Like, above, containing, expect

YEARLY = {"schedule": "@yearly", "zone": "UTC"}


def instant(text):
    parse = datetime.fromisoformat
    return Like(text, lambda seen: isinstance(seen, str) and parse(seen) == parse(text))


@case
def jobs_a_period_runs_until_it_succeeds_and_then_only_a_later_one_does(t):
    client, lock = t.client(), t.lock()
    expect(client("job", name=lock), found=False)
    expect(client("with", name=lock, work=0, fails=True, **YEARLY), failed=True)
    failed = client("job", name=lock)
    expect(failed, found=True, zone="UTC", running=False, success_fence=None, failure_fence=FENCE)
    done = client("with", name=lock, work=0, **YEARLY)
    expect(done, fence=above(failed["failure_fence"]))
    record = t.cluster.job(lock)
    period = instant(record["done_period"])
    expect(done, period=period)
    refused = client("with", name=lock, work=0, wait=100, **YEARLY)
    expect(refused, error="held", already_done=True, period=period, success_fence=done["fence"])
    expect(refused, error="held", message=containing(record["last_success"]["host"].lower()))
    later = client("with", name=lock, work=0, schedule="* * * * * *", zone="UTC")
    expect(later, fence=above(done["fence"]))
    seen = client("job", name=lock)
    expect(seen, schedule="* * * * * *", success_fence=later["fence"], failure_fence=failed["failure_fence"])


@case
@not_for("cli", because="exec has no option for the time, and every run has a result")
def jobs_the_period_follows_at_and_a_plain_release_records_nothing(t):
    client, lock = t.client(), t.lock()
    nightly = {"name": lock, "schedule": "0 3 * * *", "zone": "Europe/Berlin"}
    first, second = instant("2024-07-01T01:00:00Z"), instant("2024-07-02T01:00:00Z")
    expect(client("lock", **nightly, at="2024-07-01T03:00:00+02:00"), period=first)
    expect(client("job", name=lock), running=True)
    refused = client("with", **nightly, work=0, at="2024-07-02T01:00:00Z")
    expect(refused, error="held", holder_period=first)
    expect({"already_done": bool(refused.get("already_done"))}, already_done=False)
    expect(client("unlock", name=lock))
    expect(client("job", name=lock), running=False, success_fence=None, failure_fence=None)
    expect(client("with", **nightly, work=0, at="2024-07-01T03:00:00+02:00"), period=first)
    refused = client("with", **nightly, work=0, at="2024-07-02T02:59:00+02:00")
    expect(refused, error="held", already_done=True, period=first)
    expect(client("with", **nightly, work=0, at="2024-07-01T21:00:00-04:00"), period=second)


@case
def jobs_a_waiter_takes_over_after_a_failure_and_is_refused_after_a_success(t):
    one, other, lock = t.client(), t.client(), t.lock()
    failed = one("lock", name=lock, **YEARLY)
    other.begin("lock", name=lock, wait=400, **YEARLY)
    t.cluster.until_waiting(lock, 1)
    expect(one("unlock", name=lock, result="failed"))
    done = other.answer()
    expect(done, fence=above(failed["fence"]))
    one.begin("lock", name=lock, wait=400, **YEARLY)
    t.cluster.until_waiting(lock, 1)
    expect(other("unlock", name=lock, result="done"))
    expect(one.answer(within=30), error="held", already_done=True, success_fence=done["fence"])
    expect(one("job", name=lock), running=False, success_fence=done["fence"], failure_fence=failed["fence"])


@case
def jobs_starts_that_have_queued_behind_a_slow_run_give_one_run(t):
    slow, starts, lock = t.client(), [t.client() for _ in range(3)], t.lock()
    each_second = {"name": lock, "schedule": "* * * * * *", "zone": "UTC"}
    first = slow("lock", **each_second)
    for count, start in enumerate(starts, 1):
        time.sleep(1)  # Into a later period. The command line has no `at`.
        start.begin("with", work=0, wait=400, **each_second)
        t.cluster.until_waiting(lock, count)
    expect(slow("unlock", name=lock, result="done"))
    *older, newest = (start.answer() for start in starts)
    expect(newest, fence=above(first["fence"]), period=instant(t.cluster.job(lock)["done_period"]))
    # A new leader has no queue, and serves whoever asks it first.
    for refused in [] if t.kills else older:
        expect(refused, error="held", already_done=True, success_fence=newest["fence"])


@case
def jobs_the_zone_is_that_of_the_host_and_a_retry_has_the_same_time(t):
    links, once, lock = [t.link(node) for node in t.cluster.nodes], threading.Lock(), t.lock()
    for link in links:
        link.lose_answer_to(ACQUIRE, once)
    client = t.client(",".join(link.url for link in links), TZ=":/usr/share/zoneinfo/Asia/Tokyo")
    expect(client("with", name=lock, work=0, schedule="@yearly"), fence=FENCE)
    sent = [request.fields for link in links for request in link.asked(ACQUIRE)]
    expect({"requests": len(sent)}, requests=above(1))
    for fields in sent:
        expect(fields, zone="Asia/Tokyo", at=instant(sent[0].get("at", "")))
    expect(t.cluster.job(lock), zone="Asia/Tokyo", done_period=containing("-12-31t15:00:00"))
    expect(t.client(TZ="Asia/Tokyo")("with", name=f"{lock}/named", work=0, schedule="@yearly"), fence=FENCE)
    expect(t.cluster.job(f"{lock}/named"), zone="Asia/Tokyo")
    expect_refusals(t, [({"schedule": "@yearly"}, "zone")], TZ="JST-9")


@case
def jobs_are_refused_on_a_host_whose_zone_file_is_damaged_unless_they_name_a_zone(t: Setting) -> None:
    """The zone's name is only a guess. Without the rule to check it, the job could get the periods of another zone."""
    replace_file(t, "/etc/localtime", "TZif2\nnot-a-rule\n")
    client = t.client(TZ=":/etc/localtime")
    expect(client("with", name=t.lock(), work=0, schedule="@yearly"), error="refused", message=containing("zone_rule"))
    expect(client("with", name=t.lock(), work=0, **YEARLY), fence=FENCE)


@case
def jobs_the_record_decides_about_a_success_whose_answer_is_lost(t):
    lock, broken = t.lock(), f"{t.lock()}/broken"
    with t.client_that_loses_an_answer(RELEASE) as client:
        done = client("with", name=lock, work=0, **YEARLY)
        expect(done, fence=t.cluster.job(lock)["last_success"]["fence"])
    with t.client_that_loses_an_answer(RELEASE) as client:
        # With this TTL no renewal tells the guard of the break.
        t.cluster.break_lock(broken, client("lock", name=broken, ttl=600, **YEARLY)["fence"])
        expect(client("unlock", name=broken, result="done"), error="not_holder")
    expect(t.cluster.job(broken), last_success=None)


@case
def jobs_a_node_whose_clock_is_behind_refuses_only_if_all_do(t):
    links, behind, lock = [t.link(node) for node in t.cluster.nodes], [], t.lock()
    clock_ahead = {"code": "clock_ahead", "message": "`at` is ahead of this node's time: check the clocks"}

    def refuse_if_asked_first(link):
        def rule(request):
            if request.path != ACQUIRE:
                return link.forward(request)
            behind.append(link)
            return link.error(409, **clock_ahead) if link is behind[0] else link.forward(request)

        link.rule = rule

    for link in links:
        refuse_if_asked_first(link)
    client = t.client(",".join(link.url for link in links))
    expect(client("with", name=lock, work=0, **YEARLY), fence=FENCE)
    for link in links:
        link.refuse(409, **clock_ahead)
    expect(client("with", name=lock, work=0, wait=400, **YEARLY), error="refused", message=containing("clock"))


@case
def jobs_with_a_wrong_schedule_or_wrong_terms_are_refused_and_hold_nothing(t):
    wrong_terms = [
        ({"schedule": "0 3 * *"}, "schedule"),
        ({"schedule": "0 0 30 2 *"}, "schedule"),
        ({"schedule": "@yearly", "zone": "Mars/Olympus"}, "zone"),
        ({**YEARLY, "keep": 600}, "keep"),
        ({**YEARLY, "shared": True}, "schedule"),
        ({**YEARLY, "also": [f"{t.lock()}/2"]}, "schedule"),
        ({"zone": "UTC"}, "schedule"),
    ]
    expect_refusals(t, wrong_terms)
    expect(t.cluster.job(t.lock()).get("error", {}), code="unknown_job")
