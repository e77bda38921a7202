"""Lockstead and a real Redis, kept in the same state, and the rules by which their replies are compared.

Lockstead gets each command first. If it refuses the command, Redis does not run it. So a refusal that has changed
something shows as a difference in the keys. Errors are compared by their codes. A refusal may end a script under
`pcall`, or a whole `EXEC`. Apart from that, only these differences are allowed, as in docs/redis-reference.md:

1. A script that fails changes nothing.
2. Integer arguments may have a plus sign or leading zeros.
3. `SCAN` ignores `COUNT`.
4. A TTL below 100 ms is raised to that.
5. A subscriber gets a message when the lock is free, and not for `PUBLISH`.

No script is sent that shows the other two: the syntax is that of Lua 5.4, and a script may set globals.

Time passes between the two servers, so TTLs and `TIME` have a tolerance. `KEYS` and `SCAN` promise no order.
"""

import re
import time
from collections import Counter
from contextlib import closing
from dataclasses import dataclass, field

from tests.clients.redis.random_commands import DATABASES, FIELDS, KEYS, Word
from tests.clients.redis.resp import Connection, Error, Other
from tests.support.expect import eventually

REFUSALS = "REFUSED ", "ERR unknown command", "ERR syntax error"
# Redis adds this to an error that has ended a script, but not to one that a script has returned.
RAISED = re.compile(r"script: [0-9a-f]{40}")
# Any TTL that the commands set is above this number, in seconds and in milliseconds. Other integers in the same reply
# are below it, or above the longest TTL.
TTL_MIN, TTL_MAX = 500, 90_000_000
# A node's lease time may lag by a tick, and TTL rounds to seconds.
SLACK_SECONDS = 1

# For each key of each database: its value or its fields, and its TTL.
READ_KEYS = f"""
local found = {{}}
for _, database in ipairs({{{", ".join(map(str, DATABASES))}}}) do
  redis.call('select', database)
  for _, key in ipairs(KEYS) do
    local value = redis.pcall('get', key)
    if type(value) == 'table' then
      value = 'hash'
      for _, field in ipairs(ARGV) do value = value .. ' ' .. field .. '=' .. (redis.call('hget', key, field) or '') end
    end
    table.insert(found, value)
    table.insert(found, redis.call('pttl', key))
  end
end
return found
"""


class Mismatch(Exception):
    """The servers differ in a way that is not allowed."""


@dataclass
class Tally:
    commands: int = 0
    refusals: Counter = field(default_factory=Counter)
    differences: Counter = field(default_factory=Counter)
    succeeded: set = field(default_factory=set)


class Twins:
    """Two clients of each server, and a third that reads the keys."""

    def __init__(self, lockstead_port, redis_port, protocol, tally):
        self.ports, self.protocol, self.tally = (lockstead_port, redis_port), protocol, tally
        self.clients = [self.connect(), self.connect()]
        self.readers = self.connect()
        # The commands of each client's open transaction.
        self.queued = [[], []]
        self.transcript, self.begun = [], time.monotonic()
        for reader in self.readers:
            assert reader.pipeline([["FLUSHALL"], ["SCRIPT", "FLUSH"]]) == ["OK", "OK"]

    def connect(self):
        pair = [Connection(port) for port in self.ports]
        for connection in pair if self.protocol == 3 else []:
            assert connection.ask("HELLO", 3)[b"proto"] == 3
        return pair

    def close(self):
        for pair in [*self.clients, self.readers]:
            for connection in pair:
                connection.close()

    def run(self, client, commands):
        """Lockstead gets the commands as one pipeline, and Redis one by one."""
        lockstead, redis = self.clients[client]
        for words, ours in zip(commands, lockstead.pipeline(commands), strict=True):
            name = words[0].upper()
            if self.note(f"client {client}", words, ours):
                # An unknown command spoils an open transaction, as the refused one must.
                redis.ask("DISCARD" if name == "EXEC" else "REFUSED")
            else:
                self.compare(words, ours, self.ask_redis(redis, words, ours), self.queued[client])
            if name in ("EXEC", "DISCARD"):
                self.queued[client] = []
            elif ours == "QUEUED":
                self.queued[client].append(words)

    def note(self, who, words, ours):
        """Records Lockstead's reply, and returns whether it is a refusal."""
        self.transcript.append(f"{who}: {words} -> {ours!r}")
        self.tally.commands += 1
        is_refusal = isinstance(ours, Error) and ours.text.startswith(REFUSALS)
        if is_refusal:
            self.tally.refusals[ours.text] += 1
        return is_refusal

    def ask_redis(self, redis, words, ours):
        self.tally.differences.update(word.difference for word in words if isinstance(word, Word))
        words = [word.meaning if isinstance(word, Word) else word for word in words]
        if words[0].upper() != "EVAL" or not isinstance(ours, Error):
            return redis.ask(*words)
        before = self.dump_redis()
        theirs = redis.ask(*words)
        if isinstance(theirs, Error) and RAISED.search(theirs.text):
            self.tally.differences["a script that fails changes nothing"] += 1
            self.readers[1].pipeline([["FLUSHALL"], *before])
        return theirs

    def dump_redis(self):
        """The commands that restore the keys of Redis."""
        reader, commands = self.readers[1], []
        for database in DATABASES:
            reader.ask("SELECT", database)
            commands.append(["SELECT", database])
            for key in reader.ask("KEYS", "*"):
                data, end_ms = reader.pipeline([["DUMP", key], ["PEXPIRETIME", key]])
                commands.append(["RESTORE", key, max(end_ms, 0), data, "ABSTTL"])
        return commands

    def compare(self, words, ours, theirs, queued=()):
        name = words[0].upper()
        if name == "EXEC" and isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
            for command, our_part, their_part in zip(queued, ours, theirs, strict=True):
                self.compare(command, our_part, their_part)
        elif not self.is_same(words, ours, theirs):
            raise Mismatch(f"{words}\n  Lockstead: {ours!r}\n  Redis:     {theirs!r}")
        if not isinstance(ours, Error) and ours != "QUEUED":
            self.tally.succeeded.add(name)

    def is_same(self, words, ours, theirs):
        seconds = time.monotonic() - self.begun + SLACK_SECONDS
        match words[0].upper(), ours, theirs:
            case "KEYS", list(), list():
                return sorted(ours) == sorted(theirs)
            case "SCAN", [our_cursor, list(our_keys)], [their_cursor, their_keys]:
                return (our_cursor, sorted(our_keys)) == (their_cursor, sorted(their_keys))
            case "TIME", [bytes(our_seconds), bytes(microseconds)], [their_seconds, _]:
                return abs(int(our_seconds) - int(their_seconds)) <= seconds and 0 <= int(microseconds) < 10**6
            case "TTL", _, _:
                return is_close(ours, theirs, seconds)
            case ("PTTL" | "EVALSHA", _, _):
                return is_close(ours, theirs, seconds * 1_000)
            case "EVAL", _, _ if "ttl'" in words[1].lower():
                return is_close(ours, theirs, seconds * 1_000)
        return is_close(ours, theirs, 0)

    def compare_keys(self):
        words = ["EVAL", READ_KEYS, len(KEYS), *KEYS, *FIELDS]
        ours, theirs = (reader.ask(*words) for reader in self.readers)
        if not (isinstance(theirs, list) and self.is_same(words, ours, theirs)):
            what = f"the values and TTLs of {KEYS} in the databases {DATABASES}"
            raise Mismatch(f"{what}\n  Lockstead: {ours!r}\n  Redis:     {theirs!r}")

    def let_expire(self, client, key, ttl_ms):
        lockstead, redis = self.clients[client]
        words = ["SET", key, "x", "PX", ttl_ms]
        sent = time.monotonic()
        ours = lockstead.ask(*words)
        # On a busy machine the write can outlast its TTL of 100 ms. Lockstead does not confirm a lock that may be over.
        is_too_late = ours == Error("ERR outcome unknown") and time.monotonic() - sent >= 0.1
        if not self.note(f"client {client}", words, ours):
            self.compare(words, "OK" if is_too_late else ours, redis.ask(*words))
        self.tally.differences["a TTL below 100 ms is raised"] += ttl_ms < 100
        for connection in self.clients[client]:
            if (left_ms := connection.ask("PTTL", key)) > 100 or left_ms == -1:
                raise Mismatch(f"a key that was set for {ttl_ms} ms has the PTTL {left_ms}")
            eventually("the key expires", lambda connection=connection: connection.ask("EXISTS", key) == 0)

    def subscribe(self, commands):
        """Runs the commands on new connections."""
        lockstead, redis = self.connect()
        with closing(lockstead), closing(redis):
            for words in commands:
                ours = self.replies_to(lockstead, words)
                if not self.note("subscriber", words, ours[0] if len(ours) == 1 else ours):
                    self.compare(words, ours, self.replies_to(redis, words))

    def replies_to(self, connection, words):
        """A command has one reply for each channel, so a PING marks the end."""
        connection.send([words, ["PING", "end"]])
        replies = []
        while (reply := connection.read()) not in (b"end", [b"pong", b"end"]):
            if parts_of(reply)[:1] in ([b"message"], [b"pmessage"]):
                self.tally.differences["a message for a free lock"] += 1
            else:
                replies.append(reply)
        if words == ["UNSUBSCRIBE"] and len(replies) > 1:
            # The channels come in any order.
            for reply, channel in zip(replies, sorted(parts_of(reply)[1] for reply in replies), strict=True):
                parts_of(reply)[1] = channel
        return replies


def parts_of(reply):
    """The elements of an array or a push."""
    parts = reply.value if isinstance(reply, Other) else reply
    return parts if isinstance(parts, list) else []


def is_close(ours, theirs, tolerance):
    """Whether two replies are equal, but for the texts of errors, and for TTLs that are within the tolerance."""
    match ours, theirs:
        case Error(), Error():
            return ours.code == theirs.code
        case list(), list() if len(ours) == len(theirs):
            return all(is_close(*pair, tolerance) for pair in zip(ours, theirs, strict=True))
        case int(), int() if TTL_MIN < min(ours, theirs) < TTL_MAX:
            return abs(ours - theirs) <= tolerance
    return ours == theirs
