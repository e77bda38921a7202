"""A replay of the commands that .NET's lock libraries send, with the replies that they need. No .NET code runs here.

The commands were written down from these sources:

    StackExchange.Redis    handshake: 2.13, commit 0480ab8f; transactions: commit 03eb654b; heartbeat: commit 00845223
    RedLock.net            calls: commit 0d5cdf3d; scripts: commit d440ad73
    DistributedLock.Redis  commits 338025c4 and 08c6404f
"""

import hashlib
import uuid
from contextlib import ExitStack, closing

import pytest

from tests.clients.redis.nodes import Nodes
from tests.clients.redis.resp import Connection, Error, Other

# Each multiplexer has 16 random bytes as its ID. They are not UTF-8.
UNIQUE_ID = bytes.fromhex("9f0080ff0d0a4c11a2b3c4d5e6f70819")
CONFIGURATION_CHANNEL = b"__Booksleeve_MasterChanged"

# RedLock.net's Extend.lua and Unlock.lua (MIT License).
REDLOCK_EXTEND = """local currentVal = redis.call('get', KEYS[1])
if (currentVal == false) then
\treturn redis.call('set', KEYS[1], ARGV[1], 'PX', ARGV[2]) and 1 or 0
elseif (currentVal == ARGV[1]) then
\treturn redis.call('pexpire', KEYS[1], ARGV[2])
else
\treturn -1
end"""
REDLOCK_UNLOCK = """if redis.call('get', KEYS[1]) == ARGV[1] then
\treturn redis.call('del', KEYS[1])
else
\treturn 0
end"""
# DistributedLock's RedisMutexPrimitive (MIT License).
MUTEX_EXTEND = (
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) end return 0"
)
MUTEX_RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"


class Multiplexer:
    """StackExchange.Redis's ConnectionMultiplexer. It has a second connection for subscriptions, except in RESP3."""

    def __init__(self, port, protocol, stack):
        self.port = port
        self.protocol, self.stack, self.hashes = protocol, stack, {}
        self.nil = Other("_") if protocol == 3 else Other("$")
        self.interactive, replies = self.connect(
            ("CONFIG", "GET", "replica-read-only"),
            ("CONFIG", "GET", "databases"),
            ("SENTINEL", "MASTERS"),
            ("INFO", "replication"),
            ("INFO", "server"),
            ("CLUSTER", "NODES"),
            ("GET", "__Booksleeve_TieBreak"),
        )
        # It reads the role and the version, and goes on after errors from the other probes.
        assert info(replies["INFO", "replication"])["role"] == "master"
        server = info(replies["INFO", "server"])
        assert server.get("redis_mode", "standalone") == "standalone"
        # From 8.4 on it would use commands that compare the value, in place of transactions.
        assert server["redis_version"].startswith("7.")
        assert isinstance(replies["SENTINEL", "MASTERS"], Error)
        assert isinstance(replies["CLUSTER", "NODES"], Error)
        assert replies["GET", "__Booksleeve_TieBreak"] == self.nil

    def connect(self, *probes):
        """Sends the whole handshake at once. The connection is established when its ECHO returns."""
        connection = self.stack.enter_context(closing(Connection(self.port)))
        hello, name = ("HELLO", 3, "SETNAME", "host(SE.Redis-v2.13)"), ("CLIENT", "SETNAME", "host(SE.Redis-v2.13)")
        commands = [hello] if self.protocol == 3 else []
        commands += [name, ("CLIENT", "SETINFO", "lib-name", "SE.Redis"), ("CLIENT", "SETINFO", "lib-ver", "2.13")]
        commands += [("CLIENT", "ID"), *probes, ("ECHO", UNIQUE_ID)]
        replies = dict(zip(commands, connection.pipeline(commands), strict=True))
        if self.protocol == 3:
            facts = replies[hello]
            assert (facts[b"proto"], facts[b"mode"], facts[b"role"]) == (3, b"standalone", b"master")
        assert replies[name] == "OK"
        assert replies["ECHO", UNIQUE_ID] == UNIQUE_ID
        return connection, replies

    def lock_take(self, key, value, ttl_ms):
        reply = self.interactive.ask("SET", key, value, *in_unit(ttl_ms, "EX", "PX"), "NX")
        assert reply in ("OK", self.nil)
        return reply == "OK"

    def lock_query(self, key):
        reply = self.interactive.ask("GET", key)
        return None if reply == self.nil else reply.decode()

    def lock_extend(self, key, value, ttl_ms, meanwhile=lambda: None):
        command, time = in_unit(ttl_ms, "EXPIRE", "PEXPIRE")
        return self.if_equal(key, value, (command, key, time), meanwhile)

    def lock_release(self, key, value, meanwhile=lambda: None, command="UNLINK"):
        return self.if_equal(key, value, (command, key), meanwhile)

    def if_equal(self, key, value, command, meanwhile):
        """A transaction with Condition.StringEqual. It waits for the value before it sends the rest."""
        watched, found = self.interactive.pipeline([("WATCH", key), ("GET", key)])
        assert watched == "OK"
        meanwhile()
        if found != value.encode():
            assert not isinstance(found, Error)
            assert self.interactive.ask("UNWATCH") == "OK"
            return False
        begun, queued, results = self.interactive.pipeline([("MULTI",), command, ("EXEC",)])
        assert (begun, queued) == ("OK", "QUEUED")
        assert results in ([1], Other("_") if self.protocol == 3 else Other("*"))
        return results == [1]

    def script_evaluate(self, script, key, *arguments):
        """The first call loads the script and sends its text. Later calls send the hash that the server gave."""
        if script in self.hashes:
            return self.interactive.ask("EVALSHA", self.hashes[script], 1, key, *arguments)
        sha, reply = self.interactive.pipeline([("SCRIPT", "LOAD", script), ("EVAL", script, 1, key, *arguments)])
        assert sha == hashlib.sha1(script.encode()).hexdigest().encode()
        self.hashes[script] = sha
        return reply

    def seconds_left(self, key):
        return self.interactive.ask("TTL", key)


def info(reply):
    text = reply.value if isinstance(reply, Other) else reply
    return dict(line.split(":", 1) for line in text.decode().splitlines() if ":" in line)


def in_unit(ttl_ms, seconds, milliseconds):
    return (milliseconds, ttl_ms) if ttl_ms % 1_000 else (seconds, ttl_ms // 1_000)


@pytest.fixture(scope="module")
def port(program, tmp_path_factory):
    with Nodes(program, tmp_path_factory.mktemp("dotnet"), default_ttl="10m") as nodes:
        yield nodes.port


@pytest.fixture(params=[2, 3], ids=["RESP2", "RESP3"])
def clients(request, port):
    with ExitStack() as stack:
        yield Multiplexer(port, request.param, stack), Multiplexer(port, request.param, stack)


@pytest.fixture
def key():
    return f"dotnet:{uuid.uuid4()}"


def test_the_heartbeat_is_answered_on_both_connections(clients):
    client, _ = clients
    subscriber = client.interactive if client.protocol == 3 else client.connect()[0]
    confirmation = [b"subscribe", CONFIGURATION_CHANNEL, 1]
    assert subscriber.ask("SUBSCRIBE", CONFIGURATION_CHANNEL) in (confirmation, Other(">", confirmation))
    assert subscriber.ask("PING") == ("PONG" if client.protocol == 3 else [b"pong", b""])
    assert client.interactive.ask("PING") == "PONG"
    assert info(client.interactive.ask("INFO", "replication"))["role"] == "master"
    assert client.interactive.ask("QUIT") == "OK"


def test_a_lock_is_taken_extended_and_released_by_its_holder_alone(clients, key):
    holder, other = clients
    assert holder.lock_take(key, "mine", 100_000)
    assert not other.lock_take(key, "other", 100_500)
    assert not other.lock_extend(key, "other", 900_000)
    assert not other.lock_release(key, "other")
    assert other.lock_query(key) == "mine"
    assert other.seconds_left(key) <= 100
    for ttl_ms in 200_000, 300_500:
        assert holder.lock_extend(key, "mine", ttl_ms)
        assert ttl_ms / 1_000 - 60 < other.seconds_left(key) <= ttl_ms / 1_000 + 1
    assert holder.lock_release(key, "mine")
    assert holder.lock_query(key) is None
    assert not holder.lock_release(key, "mine")
    assert other.lock_take(key, "other", 100_500)
    assert other.lock_release(key, "other", command="DEL")


def test_a_lock_that_changes_hands_after_the_check_is_left_alone(clients, key):
    late, other = clients

    def take_over():
        assert other.interactive.ask("DEL", key) == 1
        assert other.lock_take(key, "other", 100_000)

    assert late.lock_take(key, "mine", 100_000)
    assert not late.lock_extend(key, "mine", 900_000, meanwhile=take_over)
    assert other.seconds_left(key) <= 100
    assert other.lock_release(key, "other")

    assert late.lock_take(key, "mine", 100_000)
    assert not late.lock_release(key, "mine", meanwhile=take_over)
    assert other.lock_release(key, "other")


def test_a_contender_does_not_spoil_a_release(clients, key):
    holder, other = clients
    assert holder.lock_take(key, "mine", 100_000)
    assert holder.lock_release(key, "mine", meanwhile=lambda: other.lock_take(key, "other", 100_000))


def test_another_database_has_other_locks(clients, key):
    first, second = clients
    assert second.interactive.ask("SELECT", 3) == "OK"
    for client in clients:
        assert client.lock_take(key, "mine", 100_000)
    assert second.lock_release(key, "mine")
    assert first.lock_release(key, "mine")


@pytest.mark.parametrize(
    ("extend", "release", "if_taken", "if_free"),
    [(REDLOCK_EXTEND, REDLOCK_UNLOCK, -1, 1), (MUTEX_EXTEND, MUTEX_RELEASE, 0, 0)],
    ids=["RedLock.net", "DistributedLock.Redis"],
)
def test_the_scripts_extend_and_release_a_lock(clients, key, extend, release, if_taken, if_free):
    holder, other = clients
    assert holder.lock_take(key, "mine", 100_000)
    assert other.script_evaluate(extend, key, "other", 900_000) == if_taken
    assert other.script_evaluate(release, key, "other") == 0
    assert other.seconds_left(key) <= 100
    assert holder.script_evaluate(extend, key, "mine", 200_000) == 1
    assert 100 < other.seconds_left(key) <= 200
    assert holder.script_evaluate(release, key, "mine") == 1
    # RedLock.net's script takes a lock that is free.
    assert holder.script_evaluate(extend, key, "mine", 200_000) == if_free
    assert holder.script_evaluate(release, key, "mine") == if_free
    assert other.lock_query(key) is None
