"""The outcome of one try: a whole response, or a failure."""

import enum
from typing import NamedTuple


class Response(NamedTuple):
    """A whole response."""

    status: int
    body: bytes
    cluster: str | None
    leader: str | None
    is_reusable: bool  # Its connection can take another request.


class Fault(enum.Enum):
    """Why a try has decided nothing."""

    # The node is down or busy, or a proxy has no node for now.
    PASSING = enum.auto()
    # A kept connection was closed meanwhile. That says nothing about the node.
    STALE = enum.auto()
    # This process lacks file descriptors. That says nothing about the node either.
    LOCAL = enum.auto()
    # Something else than a node answers.
    STRANGER = enum.auto()
    # The scheme is wrong, or the certificate is not trusted. To ask again won't help.
    MISCONFIGURED = enum.auto()


class Failure(NamedTuple):
    """The outcome of a try that has decided nothing."""

    fault: Fault
    message: str
    changed_nothing: bool = False  # The node says so.
