"""What is expected, and how a case says that something else came."""

import re
import select
import time

# In seconds. Only a failure takes this long.
PATIENCE = 60


class Unexpected(Exception):
    """What was expected and what came, for people."""


class Answer(dict):
    """An answer in JSON. Who looks for what is not there learns what came instead."""

    def __missing__(self, field):
        raise Unexpected(f"expected {field}; came {shorten(self)}")


class Like:
    """Equal to whatever passes a test, so that it can stand among expected values."""

    def __init__(self, text, test):
        self.text, self.test = text, test

    def __eq__(self, other):
        return bool(self.test(other))

    def __repr__(self):
        return self.text


def between(low, high):
    return Like(f"{low} to {high}", lambda seen: isinstance(seen, int | float) and low <= seen <= high)


def above(low):
    return Like(f"more than {low}", lambda seen: isinstance(seen, int | float) and seen > low)


def containing(*parts):
    return Like(f"a text with {', '.join(parts)}", lambda seen: all(part in str(seen).lower() for part in parts))


def one_of(*known):
    return Like(" or ".join(known), lambda seen: seen in known)


def other_than(known):
    return Like(f"something else than {known!r}", lambda seen: seen not in (None, known))


TOKEN = Like("32 hex digits", lambda seen: re.fullmatch("[0-9a-f]{32}", str(seen)))
FENCE = above(0)


def expect(seen, **expected):
    """These fields of an answer are as expected, and it is an error only if one is expected."""
    expected.setdefault("error", None)
    if any(seen.get(field) != value for field, value in expected.items()):
        wanted = ", ".join(f"{field}={value!r}" for field, value in expected.items() if value is not None)
        raise Unexpected(f"expected {shorten(wanted or 'no error')}; came {shorten(seen)}")


def require(condition, complaint):
    if not condition:
        raise Unexpected(complaint)


def eventually(what, probe, within=20):
    """Waits until a condition is true, and returns what it gave."""
    give_up, pause = time.monotonic() + within, 0.01
    while not (found := probe()):
        if time.monotonic() > give_up:
            raise Unexpected(f"expected within {within} s: {what}; it did not come")
        time.sleep(pause)
        pause = min(pause * 1.2, 0.25)
    return found


def readable(*files, within=None):
    """Those that have data or have ended, as soon as one has. `select.select` fails with descriptors above 1023."""
    poll = select.poll()
    by_number = {file.fileno(): file for file in files}
    for number in by_number:
        poll.register(number, select.POLLIN)
    return [by_number[number] for number, _ in poll.poll(None if within is None else max(0, within) * 1_000)]


def shorten(seen):
    text = str(seen)
    return text if len(text) <= 400 else f"{text[:400]}… ({len(text)} characters)"
