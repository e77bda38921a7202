"""The releases of this process that may still reach the cluster.

Until one does, an acquire with the hold's owner gets the same token, and the release would end that hold under its new
caller. A forked child keeps the notes, because its parent's releases are just as dangerous to it.

Invariants:
1. A release is noted before it is sent, unless its hold is known to have no owner. So none has a job's result.
2. A note is dropped only if the call that made it is answered. After a repeat it stays, because another acquire may
   have been granted the token before that.
"""

from collections import OrderedDict
from collections.abc import Iterable

from ._answers import Answer
from ._steps import Steps

COUNT_MAX = 10_000

# The oldest comes first. A note has the name, because the answer for a wrong name says nothing about the token.
_notes: OrderedDict[tuple[str, str], object] = OrderedDict()


def noted(name: str, token: str, release: Steps[Answer]) -> Steps[Answer]:
    """Runs the release of a token whose hold may have an owner."""
    mark = object()  # One step both adds the note and shows whether it is new.
    is_new = _notes.setdefault((name, token), mark) is mark
    while len(_notes) > COUNT_MAX:
        _notes.popitem(last=False)
    answer = yield from release
    if is_new and is_final(answer):
        _notes.pop((name, token), None)
    return answer


def may_end(names: Iterable[str], token: str) -> bool:
    """Whether a release could end the hold with these names and this token."""
    return any((name, token) in _notes for name in names)


def is_final(answer: Answer) -> bool:
    """Whether this answer to a release shows that its token is gone for good, so that no other copy can do harm."""
    return answer.status == 200 or answer.code in ("not_holder", "not_held")
