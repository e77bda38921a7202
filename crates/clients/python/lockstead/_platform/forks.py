"""The end of calls in a forked child.

A fork ends all other threads. But greenlets, tasks and the code that a signal handler has interrupted live on in the
child. If their calls went on, they would repeat the parent's requests, and get its locks too.

No call may import a module. If another thread forked meanwhile, the child would wait for that module's lock for ever.
"""

# Python would import these codecs at their first use: for any address, and for a key file.
import encodings.idna
import encodings.utf_8_sig  # noqa: F401
import os

from ..errors import Unavailable


def stop_in_child(pid: int) -> None:
    """Raises `Unavailable` unless this is the process `pid`, in which the call began."""
    if os.getpid() != pid:
        raise Unavailable("the process was forked during the call, which goes on only in the parent")
