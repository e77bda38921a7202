"""A checker for the strace output of one node: the journal must be synced before each response that depends on it.

There are three rules. Each names a request and a response:

- append: a Raft append that carries a lock of the test, and its acknowledgement to the leader;
- vote: a pre-vote request, and the response that grants the vote itself;
- 200: a client's request about a lock while only two nodes run, and its HTTP 200.

Between the two, the journal must be written, then a sync of it must begin, and that sync must return 0. Lines come in
the order in which calls began and ended, so line numbers stand for time.

A commit needs the leader's own sync only if two nodes run. With three, the followers are enough. A vote counts from the
pre-vote, because a node also learns of the election from the candidate's responses, and may save its vote early.

A peer connection carries frames: length (4 bytes), version (1 byte), body. Its first frame is the hello. A Raft call is
(number, kind, ...), and its response is (number, 0 for ok, kind, ...).
"""

import io
import re
from collections.abc import Iterator
from dataclasses import dataclass

from tests.support.cluster import Node

READS = "recvfrom", "read", "readv"
WRITES = "sendto", "write", "writev", "sendmsg"
CALLS = *READS, *WRITES, "pwrite64", "fdatasync"
STRACE_OPTIONS = "-f", "-yy", "-xx", "-s", "1024", "-e", f"trace={','.join(CALLS)}", "-e", "signal=none"
UNFINISHED = " <unfinished ...>"
# With -xx, strace prints paths in hex too.
JOURNAL = "".join(f"\\x{byte:02x}" for byte in b"/log/journal/")

# The prefixes of the locks that are taken while three nodes run, and while two do.
WITH_THREE_NODES = "sync-order-three-"
WITH_TWO_NODES = "sync-order-two-"
CANCEL = b"POST /v1/locks/cancel"

FRAME_HEADER_BYTES = 5
APPEND = 0
VOTE = 1
PRE_VOTE = 2
# In bincode, each of these first bytes announces a number of so many bytes. A lower byte is the number itself.
NUMBER_BYTES = {251: 2, 252: 4, 253: 8}


@dataclass
class Response:
    """A response that one of the rules applies to."""

    node: int
    rule: str
    request_line: int
    line: int
    was_synced: bool


@dataclass
class Request:
    data: bytes = b""
    # Where its last part arrived.
    line: int = 0


def judge(node: Node, trace: str) -> list[Response]:
    checker = Checker(node)
    for line in trace.splitlines():
        checker.read(line)
    return checker.responses


class Checker:
    def __init__(self, node: Node) -> None:
        self.node = node
        self.responses: list[Response] = []
        self.line = 0
        # The last write to the journal, and the last one that a finished sync covers.
        self.written_line = 0
        self.synced_line = 0
        self.pre_vote_line = 0
        self.was_asked_to_vote = False
        # By thread: the first half of its call, and the last write before its sync began.
        self.unfinished: dict[str, str] = {}
        self.covered_lines: dict[str, int] = {}
        # By connection.
        self.requests: dict[tuple[str, str], Request] = {}
        self.greeted: set[tuple[str, str]] = set()

    def read(self, line: str) -> None:
        """strace splits a call into two lines if another thread's call comes between its start and its end."""
        self.line += 1
        thread, _, text = line.partition(" ")
        text = text.lstrip()
        if text.endswith(UNFINISHED):
            self.unfinished[thread] = text.removesuffix(UNFINISHED)
            self.begin_call(thread, text)
        elif resumed := re.match(r"<\.\.\. \w+ resumed>(.*)", text):
            self.end_call(thread, self.unfinished.pop(thread, "") + resumed[1])
        else:
            self.begin_call(thread, text)
            self.end_call(thread, text)

    def begin_call(self, thread: str, call: str) -> None:
        """Data that is sent may be on its way from now on."""
        if is_on_journal("fdatasync", call):
            self.covered_lines[thread] = self.written_line
        elif connection := connection_of(WRITES, call):
            self.send(connection, data_of(call))

    def end_call(self, thread: str, call: str) -> None:
        if is_on_journal("fdatasync", call) and call.endswith(" = 0"):
            self.synced_line = max(self.synced_line, self.covered_lines[thread])
        elif is_on_journal("pwrite64", call) and not writes_only_first_page(call):
            self.written_line = self.line
        elif (connection := connection_of(READS, call)) and re.search(r" = [1-9]\d*$", call):
            self.receive(connection, data_of(call))

    def receive(self, connection: tuple[str, str], data: bytes) -> None:
        local, _ = connection
        if local not in (self.node.address, self.node.peer_address):
            return
        if local == self.node.peer_address and connection not in self.greeted:
            self.greeted.add(connection)
            return
        if local == self.node.address and data.startswith(b"POST /v1/locks/"):
            self.requests.pop(connection, None)
        request = self.requests.setdefault(connection, Request())
        request.data += data
        request.line = self.line

    def send(self, connection: tuple[str, str], data: bytes) -> None:
        request = self.requests.pop(connection, None)
        if not request:
            return
        local, _ = connection
        if local == self.node.address:
            # A cancel that finds no grant writes nothing.
            may_write = WITH_TWO_NODES.encode() in request.data and not request.data.startswith(CANCEL)
            if data.startswith(b"HTTP/1.1 200") and may_write:
                self.note("200", request.line)
            return
        kind = kind_of_raft_call(request.data)
        if kind == APPEND and self.has_new_lock(request.data) and acknowledges_append(data):
            self.note("append", request.line)
        elif kind == PRE_VOTE:
            self.pre_vote_line = request.line
        elif kind == VOTE:
            self.was_asked_to_vote = True
            if grants_vote(data):
                self.note("vote", self.pre_vote_line)

    def has_new_lock(self, append: bytes) -> bool:
        """A new leader sends entries again that a follower has already. Those need no sync."""
        return WITH_TWO_NODES.encode() in append or (WITH_THREE_NODES.encode() in append and not self.was_asked_to_vote)

    def note(self, rule: str, request_line: int) -> None:
        was_synced = self.synced_line > request_line
        self.responses.append(Response(self.node.id, rule, request_line, self.line, was_synced))


def is_on_journal(name: str, call: str) -> bool:
    return call.startswith(f"{name}(") and JOURNAL in call.partition(">")[0]


def writes_only_first_page(call: str) -> bool:
    """The first page of a segment has no entries. It only says how much of the journal was durable before."""
    return bool(re.search(r", 4096, 0\) += ", call))


def connection_of(names: tuple[str, ...], call: str) -> tuple[str, str] | None:
    """The local and the remote address, if the call has one of these names and is on a TCP connection."""
    found = re.match(r"(\w+)\(\d+<TCP:\[([^]]+)->([^]]+)\]>", call)
    return (found[2], found[3]) if found and found[1] in names else None


def data_of(call: str) -> bytes:
    return bytes.fromhex("".join(re.findall(r'"([^"]*)"', call)).replace("\\x", ""))


def numbers_of(frame: bytes) -> Iterator[int]:
    """The body of a frame as numbers. Zeros follow its end."""
    body = io.BytesIO(frame[FRAME_HEADER_BYTES:])
    while True:
        first = int.from_bytes(body.read(1))
        yield int.from_bytes(body.read(NUMBER_BYTES[first]), "little") if first in NUMBER_BYTES else first


def kind_of_raft_call(frame: bytes) -> int | None:
    """None for a forwarded request. That begins with 0, which is no call's number."""
    numbers = numbers_of(frame)
    return next(numbers) if next(numbers) != 0 else None


def result_of(kind: int, frame: bytes) -> Iterator[int] | None:
    """The rest of a response, if it is ok and of this kind."""
    numbers = numbers_of(frame)
    _call_number = next(numbers)
    is_ok = next(numbers) == 0
    return numbers if is_ok and next(numbers) == kind else None


def acknowledges_append(frame: bytes) -> bool:
    """0 is a success for all entries, and 1 for the first few."""
    result = result_of(APPEND, frame)
    return result is not None and next(result) <= 1


def grants_vote(frame: bytes) -> bool:
    result = result_of(VOTE, frame)
    if result is None:
        return False
    _term = next(result)
    has_voted = next(result) == 1
    if has_voted:
        _candidate = next(result)
    _is_committed = next(result)
    return next(result) == 1
