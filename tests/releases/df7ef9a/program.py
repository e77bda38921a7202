"""A program written against the Python client of df7ef9a. It needs a new cluster at LOCKSTEAD_ENDPOINTS."""

import asyncio
import dataclasses
import logging
from datetime import datetime, timedelta
from pathlib import Path

import lockstead

PREFIX = "df7ef9a/python/"
AT = datetime.fromisoformat("2024-03-01T12:00:00+00:00")
NIGHTLY = {"schedule": "0 3 * * *", "zone": "Europe/Berlin", "at": AT}
PERIOD = datetime.fromisoformat("2024-03-01T02:00:00+00:00")


def fails(kind, call, *args, **options):
    try:
        call(*args, **options)
    except kind as error:
        return error
    raise AssertionError(f"expected {kind}")


class Recorder(logging.Handler):
    def emit(self, record):
        logged.append(record)


logged = []
logging.getLogger("lockstead").addHandler(Recorder())
client = lockstead.Client(timeout=timedelta(seconds=30), key_file=None)
fails(ValueError, lockstead.Client, "http://127.0.0.1:7401", key_file=Path("key"))

name = PREFIX + "semaphore"
with client.lock(name, ttl=timedelta(minutes=1), limit=3, permits=2, labels={"try": 1}) as lock:
    token = client.acquire(name, limit=3, permits=1)
    held = fails(lockstead.Held, client.acquire_as, name, "web-3", limit=3, permits=1)
    assert (held.name, held.holder_count, held.permits_taken, len(held.holders)) == (name, 2, 3, 2)
    client.release(name, token)
assert (lock.held, lock.lost_reason) == (False, None)

name = PREFIX + "shared"
with client.lock(name, shared=True), client.lock(name, shared=True, wait=1):
    assert client.get(name)["holder_count"] == 2
    fails(lockstead.Held, client.lock, name)

names = [PREFIX + "b", PREFIX + "a"]
with client.lock(names[0], also=names[1:], wait=1) as lock:
    assert (lock.name, lock.names) == (names[0], names)
    assert fails(lockstead.Held, client.acquire, PREFIX + "c", also=names[1]).name == names[1]

name = PREFIX + "job"
assert client.job(name) is None
lock = client.lock(name, **NIGHTLY)
held = fails(lockstead.Held, client.lock, name, **NIGHTLY)
assert lock.period == held.period == held.holder_period == PERIOD
lock.failed()
assert client.job(name)["last_failure"]["fence"] == lock.fence
lock = client.lock(name, **NIGHTLY)
lock.done()
done = fails(lockstead.AlreadyDone, client.lock, name, **NIGHTLY)
assert isinstance(done, lockstead.Held)
assert (done.period, done.next_period) == (PERIOD, PERIOD + timedelta(days=1))
assert done.last_success["fence"] == client.job(name)["last_success"]["fence"] == lock.fence


@client.locked(PREFIX + "decorated", wait=1, **NIGHTLY)
def double(number):
    return 2 * number


assert double(21) == 42
fails(lockstead.AlreadyDone, double, 21)

name = PREFIX + "watched"
with client.watch(name, renewals=True, after=None) as events:
    assert isinstance(events, lockstead.Watch)
    state = next(events)
    assert state == lockstead.WatchEvent("state", state.id, [], None)
    assert dataclasses.asdict(state) == {"type": "state", "id": state.id, "holds": [], "hold": None}
    token = client.acquire(name, ttl=60)
    first = next(events)
    assert (first.type, first.hold["name"], first.hold["why"]) == ("held", name, None)
    client.renew(name, token, ttl=90)
    assert next(events).type == "renewed"
    client.release(name, token)
events = client.watch_prefix(name, after=first.id)
ended = next(events)
assert (ended.type, ended.hold["fence"], ended.hold["why"]) == ("ended", first.hold["fence"], "released")
events.close()
assert list(events) == []

lock = client.lock(PREFIX + "lost", ttl=8)
client.break_lock(lock.name, lock.fence, "test", holder_is_dead=True)
assert lock.wait_until_lost(timeout=timedelta(seconds=30))
assert lock.lost_reason == "not_holder"
fails(lockstead.NotHolder, lock.release)


async def with_asyncio(name):
    client = lockstead.AsyncClient(timeout=30, key_file=None)
    async with client.watch(name) as events:
        assert isinstance(events, lockstead.AsyncWatch)
        assert (await events.__anext__()).holds == []
        async with client.lock(name, limit=2, permits=1, also=[name + "/2"]) as lock:
            assert (lock.names, lock.lost_reason) == ([name, name + "/2"], None)
        async for event in events:
            if event.type == "ended":
                break
    await client.watch_prefix(name, renewals=True, after=event.id).aclose()

    await (await client.lock(name, **NIGHTLY)).failed()
    await (await client.lock(name, **NIGHTLY)).done()
    assert (await client.job(name))["last_success"]

    @client.locked(name + "/shared", shared=True)
    async def read():
        await client.release(name + "/shared", await client.acquire_as(name + "/shared", "web-3", shared=True))
        return (await client.get(name + "/shared"))["holder_count"]

    assert await read() == 1


asyncio.run(with_asyncio(PREFIX + "asyncio"))
assert any(record.levelno == logging.WARNING and PREFIX + "lost" in record.getMessage() for record in logged)
