"""This host's time zone, in which its cron starts jobs."""

import os
import re
import sys
from contextlib import suppress

from .._protocol.requests import Zone

LOCALTIME = "/etc/localtime"
TIMEZONE = "/etc/timezone"
# An IANA name. A POSIX rule such as `JST-9` is none: of the names without a slash, only a few old ones have digits.
NAME = re.compile(r"[A-Za-z]+(/[\w+-]+)+|[A-Za-z][A-Za-z-]*|EST5EDT|CST6CDT|MST7MDT|PST8PDT|GMT[+-]?0", re.ASCII)
FOLDER = re.compile(r".*/zoneinfo[^/]*/(posix/|right/)?")
FILE_BYTES_MAX = 256 * 1024
# From version 2 on, a TZif file ends with a POSIX rule on a line of its own (RFC 8536, section 3.3).
TZIF = re.compile(rb"TZif[^\0].*\n([ -~]{1,128})\n", re.DOTALL)


def host_zone() -> Zone:
    given = os.environ.get("TZ", "").removeprefix(":")
    is_guess = given in {"", LOCALTIME}
    name = _system_zone() if is_guess else FOLDER.sub("", given)
    if NAME.fullmatch(name):
        return guess(name) if is_guess else Zone(name)
    raise ValueError("the time zone of this host is unknown: pass zone, an IANA name such as 'Europe/Berlin'")


def guess(name: str) -> Zone:
    """A name for the zone in /etc/localtime. It may be wrong: a container's mount replaces a file, but not its name."""
    rule = _system_rule()
    return Zone(name, None if rule == "UTC0" and name in ("UTC", "Etc/UTC") else rule)


def _system_rule() -> str | None:
    if not os.path.isfile(LOCALTIME) or os.path.getsize(LOCALTIME) == 0:
        return "UTC0"  # The clock shows UTC then, whatever the link or /etc/timezone says.
    with suppress(OSError), open(LOCALTIME, "rb") as file:
        if os.fstat(file.fileno()).st_size <= FILE_BYTES_MAX and (found := TZIF.fullmatch(file.read(FILE_BYTES_MAX))):
            return found[1].decode("ascii")
    return None


def _system_zone() -> str:
    """Empty if it is unknown."""
    if not os.path.exists(LOCALTIME):
        return "" if sys.platform == "win32" else "UTC"
    if FOLDER.match(target := os.path.realpath(LOCALTIME)):
        return FOLDER.sub("", target)
    with suppress(OSError), open(TIMEZONE, encoding="ascii", errors="replace") as file:
        return file.readline().strip()
    return ""
