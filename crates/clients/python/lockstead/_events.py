"""The events of a watch, and the parser of their stream of server-sent events."""

from collections.abc import Iterator
from dataclasses import dataclass, field

from ._protocol.responses import json_object, printable
from ._protocol.values import Json
from .errors import Unavailable

LINE_BYTES_MAX = 128 << 20
CHANGES = ("held", "renewed", "done", "cooldown", "ended")


@dataclass(frozen=True)
class WatchEvent:
    """One event of a watch. Pass its `id` as `after` to go on from here.

    If `type` is "state", `holds` replaces all that you knew. Otherwise `hold` is the one that has changed, and `type` is
    "held", "renewed", "done", "cooldown" or "ended". With `outages` there are also "disconnected" and "reconnected",
    which have no holds and the `id` of the event before. `message` says why a watch is disconnected, and is else empty.

    A hold is a holder as in `Client.get`, plus the `name` of the lock and `why` it has ended, or else None. Its `name`
    and `fence` identify it.
    """

    type: str
    id: str
    holds: list[Json] = field(default_factory=list)
    hold: Json | None = None
    # This is no field, so that `astuple` and `asdict` give only the four above.
    message = ""


@dataclass(frozen=True)
class Disconnected(WatchEvent):
    """The only event that has a message."""

    message: str = ""


@dataclass
class Block:
    """The fields between two empty lines."""

    type: str = ""
    id: str = ""
    data: bytearray = field(default_factory=bytearray)

    def event(self) -> WatchEvent | None:
        """None if the caller gets nothing. Raises `ConnectionError` if the stream can't go on."""
        if self.type not in ("state", "end", *CHANGES):
            return None
        body = json_object(self.data) or {}
        if self.type == "end":
            said = body["error"].get("message") if isinstance(body.get("error"), dict) else None
            raise ConnectionError(printable(said) if isinstance(said, str) else "the node ended the stream")
        holds = body.get("holds") if self.type == "state" else [body]
        if not self.id or not isinstance(holds, list) or not all(map(_is_hold, holds)):
            raise ConnectionError(f"an event {self.type!r} is damaged")
        for hold in holds:
            hold.setdefault("why", None)
        return (
            WatchEvent(self.type, self.id, holds) if self.type == "state" else WatchEvent(self.type, self.id, hold=body)
        )


class BlockReader:
    """Splits one stream into whole blocks. It searches each byte once, however long a line is."""

    def __init__(self) -> None:
        self._line = bytearray()
        self._block = Block()

    def add(self, data: bytes) -> Iterator[Block]:
        """The blocks that end in these bytes."""
        *line_ends, rest = data.split(b"\n")
        for line_end in line_ends:
            self._extend_line(line_end)
            line, self._line = self._line, bytearray()
            if line.endswith(b"\r"):
                line.pop()
            if line:
                self._read_field(line)
            else:
                block, self._block = self._block, Block()
                yield block
        self._extend_line(rest)

    def _extend_line(self, data: bytes) -> None:
        self._line += data
        # The data of a block may be spread over many lines.
        if len(self._line) + len(self._block.data) > LINE_BYTES_MAX:
            raise Unavailable(f"an event is larger than {LINE_BYTES_MAX >> 20} MiB: watch fewer locks")

    def _read_field(self, line: bytearray) -> None:
        name, _, value = line.partition(b":")
        if value.startswith(b" "):
            del value[0]
        if name == b"data":
            self._block.data += value
            self._block.data += b"\n"
        elif name == b"event":
            self._block.type = value.decode(errors="replace")
        elif name == b"id":
            self._block.id = value.decode(errors="replace")


def _is_hold(value: object) -> bool:
    return isinstance(value, dict) and isinstance(value.get("name"), str) and type(value.get("fence")) is int
