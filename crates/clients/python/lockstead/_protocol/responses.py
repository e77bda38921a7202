"""The meaning of a response. Only a node's own, whole answer decides a call."""

import json
import re
from collections.abc import Callable
from datetime import datetime
from typing import NamedTuple

from .._platform.interrupts import is_from_handler
from ..errors import AlreadyDone, Error, Held, NotHolder, Refused
from .outcomes import Failure, Fault, Response
from .values import Json

LIVEZ = "/livez"
ACQUIRE = "/v1/locks/acquire"
RENEW = "/v1/locks/renew"
RELEASE = "/v1/locks/release"
CANCEL = "/v1/locks/cancel"
BATCH = "/v1/locks/batch"
GET = "/v1/locks/get"
LIST = "/v1/locks/list"
WATCH = "/v1/locks/watch"
JOB = "/v1/jobs/get"
DECLARE = "/v1/jobs/declare"
BREAK = "/v1/admin/locks/break"

# No proxy makes these up, so they count even without the header `lockstead-cluster`.
UNMISTAKABLE = ("held", "done", "already_done", "not_holder", "not_held", "other_use")
# After these a request has surely changed nothing.
UNCHANGED = ("no_leader", "catching_up", "overloaded", "request_timeout", "clock_ahead")
QUOTED_LETTERS_MAX = 200
WARNINGS_MAX = 16


class Answer(NamedTuple):
    """What a node said. An error has a code, and its body is what stands below `error`."""

    status: int
    code: str
    body: Json

    @property
    def decides(self) -> bool:
        return self.status < 500 and self.status != 408


def read(path: str, request: Json | None, response: Response, key: str) -> Answer | Failure:
    """The answer to a request, if the response is one."""
    body = json_object(response.body)
    return _read(path, request, response.status, body, key, is_signed=response.cluster is not None)


def read_batch(path: str, requests: list[Json], response: Response) -> list[Answer | Failure] | None:
    """The answers to a batch of calls to `path`, if the response has one for each."""
    answers = (json_object(response.body) or {}).get("answers")
    if response.status != 200 or not isinstance(answers, list) or len(answers) != len(requests):
        return None
    return [
        _read(path, request, answer["status"], answer["body"], key="", is_signed=response.cluster is not None)
        if isinstance(answer, dict) and _is_count(answer.get("status")) and isinstance(answer.get("body"), dict)
        else Failure(Fault.PASSING, "not an answer of a Lockstead node")
        for request, answer in zip(requests, answers, strict=True)
    ]


def _read(
    path: str, request: Json | None, status: int, body: Json | None, key: str, *, is_signed: bool
) -> Answer | Failure:
    # A node has no cluster id before it has joined, and a proxy may answer /livez itself.
    if status == 200 and body is not None and (is_signed or path == LIVEZ) and _is_answer_to(path, request, body):
        return Answer(status, "", body)

    body = body or {}
    refusal = body["error"] if isinstance(body.get("error"), dict) else {}
    code, message = refusal.get("code"), refusal.get("message", body.get("message"))
    is_error = status >= 400 and isinstance(code, str) and isinstance(refusal.get("message"), str)
    is_whole = is_error and (not _is_held(refusal) or _has(refusal, _HELD))
    if is_whole and (is_signed or (code in UNMISTAKABLE and status in (404, 409))):
        return Answer(status, refusal["code"], refusal)

    fault = Fault.PASSING if status in (408, 429) or status >= 500 else Fault.STRANGER
    if is_signed:  # Most likely a proxy has damaged a node's answer.
        return Failure(Fault.PASSING, f"HTTP {status}, but not a whole answer of a Lockstead node")
    said = f" ({_quoted(message, key)})" if isinstance(message, str) else ""
    return Failure(fault, f"HTTP {status}, but not from a Lockstead node{said}")


def as_failure(answer: Answer) -> Failure:
    """An answer that doesn't decide."""
    return Failure(Fault.PASSING, printable(answer.body["message"]), answer.code in UNCHANGED)


def retry_after(answer: Answer) -> float:
    """For how many seconds an overloaded node asks to be left alone."""
    pause_ms = answer.body.get("retry_after_ms", 0)
    return pause_ms / 1000 if answer.code == "overloaded" and _is_count(pause_ms) else 0.0


def use_number_of(answer: Answer) -> int | None:
    """The number with which to repeat a release, if the answer is `other_use` and has one."""
    number = answer.body.get("use_number")
    return number if answer.code == "other_use" and _is_count(number) else None


def max_of(answer: Answer) -> int | None:
    """The highest value of the field that a refusal is about, if it says so."""
    highest = answer.body.get("max")
    return highest if _is_count(highest) else None


def body_of(answer: Answer) -> Json:
    """The body of a success. A refusal raises its error."""
    if answer.status != 200:
        raise as_error(answer)
    return answer.body


def as_error(answer: Answer, name: str | None = None) -> Error:
    """What a refusal means. `name` is the lock that was asked for, which `already_done` doesn't repeat."""
    message = printable(answer.body["message"])
    if answer.code == "not_holder":
        return NotHolder(message)
    if answer.code == "already_done":
        return _already_done(answer.body, name)
    if _is_held(answer.body):
        return _held(answer.body)
    return Refused(message, answer.code)


def as_pool_error(answer: Answer, first: str) -> Error:
    """What a refusal means for a pool. `Held` describes its first lock."""
    error = as_error(answer, first)
    if isinstance(error, Held):
        error.args = (f"no lock of the pool is free; {error}",)
    return error


def keep_refused(keep: float, answer: Answer, outcome: str = "") -> Refused:
    message = f"keep is {keep:g} s, which is longer than the longest ttl of this cluster ({as_error(answer)})."
    return Refused(f"{message}{outcome} To allow more, start the nodes with a higher --ttl-max-ms", answer.code)


def warnings_of(answer: Answer) -> list[str]:
    """The node's warnings about a schedule or zone, with control characters escaped."""
    found = answer.body.get("warnings")
    texts = [text for text in found if _is_string(text)] if isinstance(found, list) else []
    return [
        "".join(letter if letter.isprintable() else ascii(letter)[1:-1] for letter in text[:2000])
        for text in texts[:WARNINGS_MAX]
    ]


def time_of(text: object) -> datetime | None:
    """A time in an answer, if it is one."""
    if not isinstance(text, str) or not re.fullmatch(r"[\d-]{10}T[\d:.]+Z", text):
        return None
    try:
        return datetime.fromisoformat(text)
    except ValueError as error:
        if is_from_handler(error):
            raise
        return None


def _already_done(refusal: Json, name: str | None) -> AlreadyDone:
    run = refusal["last_success"] if isinstance(refusal.get("last_success"), dict) else {}
    who, when = run.get("host") or "an unnamed host", run.get("started_at", "an unknown time")
    message = f"the period {run.get('period')} is already done: {who} ran it at {when}" if run else refusal["message"]
    if paused := _pause_reason(refusal):
        message = refusal["message"]
    return AlreadyDone(
        printable(f"{name!r}: {message}"),
        name=name,
        period=time_of(refusal.get("period")),
        next_period=time_of(refusal.get("next_period")),
        last_success=run,
        paused=paused,
    )


def _pause_reason(refusal: Json) -> str | None:
    """Never empty, so that `if error.paused` works."""
    if not isinstance(pause := refusal.get("paused"), dict):
        return None
    return str(pause["reason"]) if _is_string(pause.get("reason")) else "no reason was given"


def _is_held(refusal: Json) -> bool:
    """Whether others are in the way. A restored cluster also says `held` for a while, but nobody holds the lock."""
    return bool(refusal["code"] == "done" or (refusal["code"] == "held" and not refusal.get("hold_off_ms")))


def _held(refusal: Json) -> Held:
    name, holders, count, taken = refusal["name"], refusal["holders"], refusal["holder_count"], refusal["permits_taken"]
    times = [holder["expires_in_ms"] / 1000 for holder in holders if _is_count(holder.get("expires_in_ms"))]
    # A holder that is not shown may outlast all others.
    expires_in = max(times, default=None) if count <= len(holders) else None
    message = _in_words(holders, count, taken) if holders else refusal["message"]
    period, holder_period = time_of(refusal.get("period")), time_of(refusal.get("holder_period"))
    if period and holder_period and holder_period < period:
        message += f"; it still runs the earlier period {refusal['holder_period']}"
    message = printable(f"{name!r}: {message}")
    return Held(
        message,
        holders,
        expires_in,
        name=name,
        holder_count=count,
        permits_taken=taken,
        period=period,
        holder_period=holder_period,
        paused=_pause_reason(refusal),
    )


def json_object(data: bytes | bytearray) -> Json | None:
    try:
        parsed = json.loads(data)
    except (ValueError, RecursionError) as error:
        if is_from_handler(error):
            raise
        return None
    return parsed if isinstance(parsed, dict) else None


def _is_count(value: object) -> bool:
    return type(value) is int and 0 <= value < 1 << 64


def _is_string(value: object) -> bool:
    return isinstance(value, str) and value != ""


def _is_objects(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(item, dict) for item in value)


type _Fields = dict[str, Callable[[object], bool]]

_HELD: _Fields = {"name": _is_string, "holders": _is_objects, "holder_count": _is_count, "permits_taken": _is_count}
_TERM: _Fields = {"fence": _is_count, "ttl_ms": _is_count, "expires_in_ms": _is_count}
FIELDS: dict[str, _Fields] = {
    LIVEZ: {},
    ACQUIRE: {**_TERM, "token": _is_string, "waited_ms": _is_count, "renewed": lambda value: type(value) is bool},
    RENEW: _TERM,
    RELEASE: {},
    CANCEL: {},
    GET: {"name": _is_string, "holders": _is_objects, "waiters": _is_objects},
    LIST: {"locks": _is_objects, "next": lambda value: value is None or _is_string(value)},
    JOB: {"name": _is_string, "last_success": lambda value: value is None or isinstance(value, dict)},
    DECLARE: {"next_period": lambda value: time_of(value) is not None},
    BREAK: {"fence": _is_count, "free_in_ms": _is_count},
}


def _is_answer_to(path: str, request: Json | None, body: Json) -> bool:
    if request is not None and path != CANCEL and body.get("name") not in _names_to_expect(request):
        return False
    return _has(body, FIELDS[path.partition("?")[0]])


def _has(body: Json, fields: _Fields) -> bool:
    return all(field in body and fits(body[field]) for field, fits in fields.items())


def _names_to_expect(request: Json) -> list[str]:
    """An answer names the first of several locks, or any one of a pool."""
    return request.get("any_of") or [request["names"][0] if "names" in request else request["name"]]


def _in_words(holders: list[Json], count: int, permits_taken: int) -> str:
    """Says who has a lock, and since when or until when. Of several holders it names the oldest."""
    oldest = holders[0]
    who, since = _who(oldest), oldest.get("acquired_at", "an unknown time")
    limits = [holder["limit"] for holder in holders if _is_count(holder.get("limit")) and holder["limit"] > 1]
    permits = f" ({permits_taken} of {min(limits)} permits taken)" if limits else ""
    if count > 1:
        return f"the lock has {count} holders{permits}; the oldest is {who} since {since}"
    if not oldest.get("cooldown") and not oldest.get("done"):
        return f"the lock is held by {who} since {since}{permits}"
    seconds = oldest["expires_in_ms"] // 1000 if _is_count(oldest.get("expires_in_ms")) else 0
    free_in = f"{seconds // 3600} h {seconds // 60 % 60} min" if seconds >= 3600 else f"{seconds} s"
    what = "the lock was lost" if oldest.get("cooldown") else "the work was done"
    return f"{what} by {who}; free in {free_in}"


def _who(holder: Json) -> str:
    labels = holder["metadata"] if isinstance(holder.get("metadata"), dict) else {}
    owner = holder.get("owner")
    who = str(labels.get("program") or (f'"{owner}"' if owner else "an unnamed client"))
    who += f" on {labels['host']}" if labels.get("host") else ""
    return who + (f" (pid {labels['pid']})" if labels.get("pid") else "")


def _quoted(text: str, key: str) -> str:
    """A proxy's text, short and without secrets: it may repeat the request."""
    text = re.sub(r"eyJ[\w.-]+|[0-9a-f]{32,}", "...", text.replace(key, "...") if key else text)
    return printable(text[:QUOTED_LETTERS_MAX])


def printable(text: str) -> str:
    """The text without characters that could steer a terminal."""
    return "".join(letter if letter.isprintable() else "?" for letter in text[:2000])
