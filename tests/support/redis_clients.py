"""The Redis clients of a chaos run: they do what lock libraries do, at any node, and with little patience."""

import random
import secrets
import socket
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import BinaryIO, Literal

from tests.support.expect import Unexpected
from tests.support.history import History

RENEW = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) else return 0 end"
RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end"
TTLS_MS = 200, 1_000, 2_000, 5_000
TIMEOUTS_SECONDS = 0.05, 0.3, 1

# "unavailable" has changed nothing. "other type" means that the key is a hash and not a string, or the reverse.
Reply = int | list["Reply"] | Literal["ok", "nil", "other type", "unavailable", "unknown"]
# Any other error fails the run.
REPLIES: dict[bytes, Reply] = {
    b"+OK": "ok",
    b"$-1": "nil",
    b"-WRONGTYPE ": "other type",
    b"-LOADING ": "unavailable",
    b"-TRYAGAIN ": "unavailable",
    b"-ERR outcome unknown": "unknown",
}
# Opens a connection to an address within a timeout, or raises `OSError`.
Connect = Callable[[tuple[str, int], float], socket.socket]


def encode(*words: object) -> bytes:
    """A command in RESP. Its words are ASCII."""
    return (f"*{len(words)}\r\n" + "".join(f"${len(str(word))}\r\n{word}\r\n" for word in words)).encode()


def read_reply(replies: BinaryIO) -> Reply:
    """The only bulk strings that these clients ask for are counts."""

    def read_line() -> bytes:
        if not (line := replies.readline()).endswith(b"\r\n"):
            raise ConnectionError("the node has closed the connection")
        return line

    line = read_line()
    for start, reply in REPLIES.items():
        if line.startswith(start):
            return reply
    match line[:1]:
        case b":":
            return int(line[1:])
        case b"$":
            return int(read_line())
        case b"*":
            return [read_reply(replies) for _ in range(int(line[1:]))]
    raise Unexpected(f"expected a reply that a lock library knows; came {line!r}")


class Connections:
    """One to each node, opened when it is needed."""

    def __init__(self, addresses: list[tuple[str, int]], dice: random.Random, connect: Connect) -> None:
        self.addresses, self.dice, self.connect = addresses, dice, connect
        self.idle: dict[tuple[str, int], socket.socket] = {}

    def ask(self, *words: object) -> Reply:
        """For a client that has no use for the difference between "unavailable" and "unknown"."""
        reply = self.ask_exactly(*words)
        return "unknown" if reply == "unavailable" else reply

    def ask_exactly(self, *words: object) -> Reply:
        """Asks any node. A connection that gives no reply in time is closed, so that the node drops the command."""
        address, timeout = self.dice.choice(self.addresses), self.dice.choice(TIMEOUTS_SECONDS)
        connection = self.idle.pop(address, None)
        try:
            connection = connection or self.connect(address, timeout)
            connection.settimeout(timeout)
            connection.sendall(encode(*words))
            with connection.makefile("rb") as replies:
                reply = read_reply(replies)
        except OSError:
            if connection:
                connection.close()
            return "unknown"
        self.idle[address] = connection
        return reply


@dataclass
class Lease:
    """A reply that lets its client count on the lock, for `ttl_ms` from `sent_us`."""

    sent_us: int
    received_us: int
    ttl_ms: int

    def end_by(self, end_us: int) -> None:
        self.ttl_ms = min(self.ttl_ms, (end_us - self.sent_us) // 1_000)


class RedisClient:
    """The checker knows only renewals that extend. So the leases of a hold go into the history when it is over, each
    cut to the earliest end that a later renewal has asked for, whether that was answered or not.
    """

    def __init__(
        self,
        number: int,
        addresses: list[tuple[str, int]],
        history: History,
        connect: Connect = socket.create_connection,
    ) -> None:
        self.number, self.history, self.dice = number, history, random.Random(number)
        self.connections = Connections(addresses, self.dice, connect)
        self.ask = self.connections.ask
        self.seen: Counter[str] = Counter()

    def work(self, locks: list[str], until: float) -> Counter[str]:
        """Takes one lock after the other until it is time. Returns how often each thing happened."""
        while time.monotonic() < until:
            time.sleep(self.dice.uniform(0, 0.3))
            lock, value = self.dice.choice(locks), secrets.token_hex(16)
            if taken := self.take(lock, value, self.dice.choice(TTLS_MS)):
                self.hold(lock, value, *taken)
        return self.seen

    def try_lock(self, lock: str, value: str, ttl_ms: int) -> Reply:
        return self.ask("SET", lock, value, "NX", "PX", ttl_ms)

    def take(self, lock: str, value: str, ttl_ms: int) -> tuple[int, Lease] | None:
        """The fence and the first lease. If the command is not answered, the fence shows whether it took the lock."""
        sent_us = self.history.now_us()
        reply = self.try_lock(lock, value, ttl_ms)
        if reply == "nil":
            self.seen["held"] += 1
            return None
        set_us, end_us = self.history.now_us(), sent_us + (ttl_ms - max(ttl_ms // 100, 10)) * 1_000
        while (fence := self.ask("LOCKSTEAD.FENCE", lock, value)) == "unknown" and self.history.now_us() < end_us:
            time.sleep(0.02)
        if (now_us := self.history.now_us()) < end_us:
            if isinstance(fence, int):
                self.seen["taken"] += 1
                return fence, Lease(sent_us, set_us if reply == "ok" else now_us, ttl_ms)
            if (reply, fence) == ("ok", "nil"):
                raise Unexpected(f"expected {lock}, set at {sent_us} us, to last {ttl_ms} ms; it is gone at {now_us}")
        self.seen["unavailable"] += 1
        return None

    def hold(self, lock: str, value: str, fence: int, first: Lease) -> None:
        """Renews a few times, some of them too late. Then it releases the lock, or leaves it to its TTL."""
        leases, reply = [first], None
        for _ in range(self.dice.randrange(6)):
            if reply != "unknown":
                time.sleep(self.dice.uniform(0, 0.4))
            sent_us, ttl_ms = self.history.now_us(), self.dice.choice(TTLS_MS)
            for lease in leases:
                lease.end_by(sent_us + ttl_ms * 1_000)
            reply = self.if_holder(RENEW, lock, value, ttl_ms)
            self.seen[{1: "renewed", 0: "lost", "unknown": "renewal unknown"}[reply]] += 1
            if reply == 0:
                self.history.note(self.number, lock, sent_us, renewal(value, ttl_ms), {"kind": "not_holder"})
                break
            if reply == 1:
                leases.append(Lease(sent_us, self.history.now_us(), ttl_ms))
        for lease in leases:
            hold = {"fence": fence, "ttl_ms": lease.ttl_ms, "expires_in_ms": lease.ttl_ms, "waited_ms": 0}
            op, answer = renewal(value, lease.ttl_ms), {"kind": "renewed", **hold}
            if lease is first:
                op = {"kind": "acquire", "ttl_ms": lease.ttl_ms}
                answer = {"kind": "granted", "token": value, "renewed": False, **hold}
            self.history.note(self.number, lock, lease.sent_us, op, answer, lease.received_us)
        if self.dice.random() < 0.6:
            self.release(lock, value)
        elif reply != 0:
            self.seen["left to expire"] += 1

    def release(self, lock: str, value: str) -> None:
        sent_us = self.history.now_us()
        outcomes = {
            1: {"kind": "released"},
            0: {"kind": "not_holder"},
            "unknown": {"kind": "unknown", "why": "outcome_unknown"},
        }
        answer = outcomes[self.if_holder(RELEASE, lock, value)]
        self.history.note(self.number, lock, sent_us, {"kind": "release", "token": value}, answer)

    def if_holder(self, script: str, lock: str, *arguments: object) -> Reply:
        """As in Redis, the script's GET fails if a Redisson client has the lock by now."""
        reply = self.ask("EVAL", script, 1, lock, *arguments)
        return 0 if reply == "other type" else reply


def renewal(value: str, ttl_ms: int) -> dict[str, object]:
    return {"kind": "renew", "by": {"token": value}, "ttl_ms": ttl_ms}
