"""The keep: after the work, a renewal with `done` keeps the lock from everyone for a while."""

from .._platform.steps import Steps, now
from .._protocol.responses import RENEW, Answer, body_of, keep_refused, max_of
from .._protocol.values import ms
from .._renewer.hold import Hold
from .._retry.loop import Budget, Reply, RetryLoop


def keep_lock(hold: Hold, keep: float, left: float) -> Steps[None]:
    """Keeps the lock for the seconds that are `left` of its `keep`."""
    answer = yield from _mark_done(hold, ms(left))
    if answer.code == "invalid_ttl":
        # The other hosts must not do the work at once, so the lock is kept for as long as it can be.
        max_ms = max_of(answer)
        kept_ms = min(max_ms, ms(left)) if max_ms else ms(hold.ttl)
        is_kept = (yield from _mark_done(hold, kept_ms)).status == 200
        raise keep_refused(keep, answer, f" The lock is kept for {kept_ms / 1000:g} s instead." if is_kept else "")
    body_of(answer)


def _mark_done(hold: Hold, ttl_ms: int) -> Steps[Answer]:
    request = {"name": hold.name, "token": hold.token, "ttl_ms": ttl_ms, "done": True}
    budget = Budget.of(hold.deadline - now())
    reply: Reply = yield from RetryLoop(hold.cluster, RENEW, request, budget, ttl=hold.ttl).run()
    return reply.answer
