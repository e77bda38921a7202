"""The factors that the test combines, the pairs that can't run, and the conditions under which a factor has an effect.

A row is a dict with one value for each factor. A factor's first value is its plainest, and None leaves it out.
"""

# The kinds of hold that --owner can join.
HOLDS = ("exclusive", "shared", "semaphore", "several")
# A new option of exec goes here. "on" is a flag, unless launch.py has a value for it.
OPTIONS = {
    "endpoints": ("cluster", "tls", "file"),
    "wait": (None, "10m", "forever"),
    "ttl": (None, "24s"),
    "grace": (None, "200ms"),
    "max-time": (None, "on"),
    "retries": (None, "2"),
    "drain": (None, "100ms", "forever"),
    "leave": (None, "on"),
    "delay": (None, "1m"),
    "schedule": (None, "on"),
    "zone": (None, "Asia/Tokyo"),
    "catch-up": (None, "on"),
    "start-within": (None, "400days"),
    "overdue-after": (None, "1h"),
    "keep": (None, "1h"),
    "skip-ok": (None, "on"),
    "quiet": (None, "on"),
    "repeat": (None, "on"),
    "label": (None, "why=test", "op_id=test"),
    "file": (None, "on"),
    "shared": (None, "on"),
    "limit": (None, "3"),
    "permits": (None, "2"),
    "also": (None, "on"),
    "any-of": (None, "on"),
    "sequence": (None, "7"),
    "newest": (None, "7"),
    "owner": (None, *HOLDS, "released"),
    "ca": (None, "on"),
    "key-file": (None, "on"),
    "cert": (None, "on"),
    "timeout": (None, "30s"),
    "exact": (None, "on"),
}
SCHEDULE_OPTIONS = ("zone", "catch-up", "start-within", "overdue-after")

# The data of these can be read only once. That of a late pipe arrives after the command has started.
STREAMS = ("pipe", "late-pipe", "socket")
FAILURES = ("fails", "fails-once", "killed")
STOPPED = ("hangs", "loses-lock")
UNSTARTABLE = ("not-found", "not-executable")
INTERRUPTIONS = ("SIGTERM", "SIGINT", "SIGQUIT", "ctrl-c", "SIGKILL")

FACTORS = OPTIONS | {
    "stdin": (
        "null",
        "closed",
        "file",
        "file-at-offset",
        *STREAMS,
        "unread-pipe",
        "idle-pipe",
        "idle-socket",
        "terminal",
    ),
    "ending": ("succeeds", *FAILURES, *STOPPED, *UNSTARTABLE),
    "leftover": (None, "child", "daemon", "agent", "shared-daemon"),
    "signal": (None, "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGWINCH", *INTERRUPTIONS),
    "warning": (None, "misspelt-variable", "uneven-step"),
    # Somebody else has the lock. A rival that yields releases it once exec waits.
    "rival": (None, "yields", "stays"),
    # The rival is no holder. It has paused the lock, or has had it with a number above --sequence or --newest.
    "obstacle": (None, "pause", "number", "newer-build"),
}
PLAIN = {factor: values[0] for factor, values in FACTORS.items()}


def among(factor, *values):
    """A condition: a factor, and the values that it may have."""
    assert set(values) <= set(FACTORS[factor]), (factor, values)
    return factor, frozenset(values)


def other_than(factor, *values):
    return factor, frozenset(FACTORS[factor]) - among(factor, *values)[1]


def on(factor):
    return other_than(factor, None)


def off(factor):
    return among(factor, None)


def meets(row, conditions):
    return all(row[factor] in values for factor, values in conditions)


def excludes(condition, *options):
    return [(condition, on(option)) for option in options]


# exec must refuse these at once.
REFUSED = [
    *excludes(among("endpoints", "file"), "schedule", "keep", "delay", "repeat", "shared", "limit", "also"),
    *excludes(other_than("endpoints", "file"), "file"),
    *excludes(among("endpoints", "cluster"), "key-file", "cert"),
    *excludes(off("schedule"), *SCHEDULE_OPTIONS),
    *excludes(on("schedule"), "keep", "shared", "limit", "also", "any-of"),
    *excludes(on("keep"), "repeat", "shared", "limit", "any-of"),
    (on("keep"), among("wait", "forever")),
    (on("shared"), on("limit")),
    (on("permits"), off("limit")),
    (on("also"), on("any-of")),
    *excludes(on("sequence"), "schedule", "shared", "limit", "any-of"),
    *excludes(on("newest"), "schedule", "shared", "limit", "any-of", "sequence"),
    *excludes(among("endpoints", "file"), "sequence", "newest", "owner"),
    *excludes(on("owner"), "wait", "delay", "label", "shared", "limit", "permits", "also", "any-of", "sequence"),
    *excludes(on("owner"), "keep", "schedule", *SCHEDULE_OPTIONS, "repeat", "skip-ok", "file"),
]
# These can't be set up, or would rightly never end.
IMPOSSIBLE = [
    (among("ending", "hangs"), off("max-time")),
    (among("signal", "ctrl-c"), other_than("stdin", "terminal")),
    (among("warning", "uneven-step"), off("schedule")),
    (among("rival", "yields"), off("wait")),
    (among("owner", *HOLDS), on("rival")),
    (on("obstacle"), off("rival")),
    (on("obstacle"), among("endpoints", "file")),
    (among("obstacle", "number"), off("sequence")),
    (among("obstacle", "newer-build"), off("newest")),
    (among("obstacle", "number", "newer-build"), among("rival", "yields")),
]

# One factor can mask another: --retries does nothing if a signal ends the first run. So a pair counts only in a row
# that has what both factors need, as far as the pair itself allows.
ALL_NEED = [
    other_than("rival", "stays"),
    other_than("owner", "released"),
    other_than("ending", *UNSTARTABLE),
    other_than("signal", "SIGKILL"),
]
UNINTERRUPTED = other_than("signal", *INTERRUPTIONS)
SUCCESS = [among("ending", "succeeds"), UNINTERRUPTED]
NEEDS = {
    "retries": [
        among("ending", *FAILURES),
        UNINTERRUPTED,
        other_than("stdin", *STREAMS),
        off("repeat"),
        off("leftover"),
    ],
    "repeat": [UNINTERRUPTED, other_than("stdin", *STREAMS), off("retries"), other_than("ending", "loses-lock")],
    "wait": [among("rival", "yields")],
    "max-time": [among("ending", "hangs"), UNINTERRUPTED],
    "grace": [among("ending", *STOPPED)],
    "drain": [among("leftover", "child", "daemon"), off("leave"), other_than("ending", *STOPPED)],
    "leave": [among("leftover", "daemon")],
    "keep": SUCCESS,
    "schedule": SUCCESS,
    "ca": [among("endpoints", "tls")],
    "key-file": [among("endpoints", "tls")],
    "cert": [among("endpoints", "tls")],
    "ending": [UNINTERRUPTED],
    "leftover": [other_than("ending", *STOPPED), UNINTERRUPTED],
}

# These decide together whether the command runs, and how often. So all their combinations are drawn, not only pairs.
GROUPS = [
    ("retries", "endpoints", "stdin"),
    ("retries", "endpoints", "leftover", "wait"),
    ("retries", "schedule", "leftover", "drain"),
    ("retries", "schedule", "repeat", "catch-up"),
    ("retries", "owner", "ending"),
    ("repeat", "schedule", "stdin"),
    ("rival", "skip-ok", "wait", "endpoints"),
    ("obstacle", "skip-ok", "wait", "schedule"),
    ("rival", "obstacle", "skip-ok", "sequence"),
    ("rival", "obstacle", "skip-ok", "newest"),
    ("owner", "obstacle", "newest"),
]


def format_row(row):
    return " ".join(f"{factor}={value}" for factor, value in row.items() if value != PLAIN[factor])


def parse_row(text):
    given = dict(word.split("=", 1) for word in text.split())
    if not all(value in FACTORS.get(factor, ()) for factor, value in given.items()):
        raise ValueError(f"this row has an unknown factor or value: {text}")
    return PLAIN | given
