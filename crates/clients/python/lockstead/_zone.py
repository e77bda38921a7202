"""The name of this host's time zone, in which its cron starts jobs."""

from __future__ import annotations

import os
import re
import sys
from contextlib import suppress

LOCALTIME = "/etc/localtime"
TIMEZONE = "/etc/timezone"
# An IANA name. A POSIX rule such as `JST-9` is none: of the names without a slash, only a few old ones have digits.
NAME = re.compile(r"[A-Za-z]+(/[\w+-]+)+|[A-Za-z][A-Za-z-]*|EST5EDT|CST6CDT|MST7MDT|PST8PDT|GMT[+-]?0", re.ASCII)
FOLDER = re.compile(r".*/zoneinfo[^/]*/(posix/|right/)?")


def host_zone() -> str:
    given = os.environ.get("TZ", "").removeprefix(":")
    name = _system_zone() if given in {"", LOCALTIME} else FOLDER.sub("", given)
    if NAME.fullmatch(name):
        return name
    raise ValueError("the time zone of this host is unknown: pass zone, an IANA name such as 'Europe/Berlin'")


def _system_zone() -> str:
    """Empty if it is unknown."""
    if not os.path.exists(LOCALTIME):
        return "" if sys.platform == "win32" else "UTC"
    if FOLDER.match(target := os.path.realpath(LOCALTIME)):
        return FOLDER.sub("", target)
    with suppress(OSError), open(TIMEZONE, encoding="ascii", errors="replace") as file:
        return file.readline().strip()
    return ""
