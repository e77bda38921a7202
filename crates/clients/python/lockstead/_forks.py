"""The end of calls in a forked child.

A fork ends all other threads. But greenlets, tasks and the code that a signal handler has interrupted live on in the
child. If their calls went on, they would repeat the parent's requests, and get its locks too.
"""

from __future__ import annotations

import os

from .errors import Unavailable


def stop_in_child(pid: int) -> None:
    """Raises `Unavailable` unless this is the process `pid`, in which the call began."""
    if os.getpid() != pid:
        raise Unavailable("the process was forked during the call, which goes on only in the parent")
