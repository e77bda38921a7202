"""A program written against the Python client of 4c4eb8b. It needs a new cluster at LOCKSTEAD_ENDPOINTS."""

import asyncio

import lockstead


def fails(kind, call, *args, **options):
    assert issubclass(kind, lockstead.Error)
    try:
        call(*args, **options)
    except kind as error:
        return error
    raise AssertionError(f"expected {kind}")


name = "4c4eb8b/python/lock"
client = lockstead.Client(endpoints=None, timeout=30, key=None, ca=None)
with client.lock(name=name, ttl=60, wait=1, owner="web-3", delay=1, labels={"why": "test"}) as lock:
    assert isinstance(lock, lockstead.Lock)
    assert (lock.name, lock.held, lock.wait_until_lost(timeout=0)) == (name, True, False)
    assert 0 < lock.valid_for <= 60
    assert client.acquire_as(name, owner="web-3", ttl=60) == lock.token
    held = fails(lockstead.Held, client.acquire, name)
    assert held.holders[0]["fence"] == lock.fence
    assert held.expires_in > 0
    assert client.get(name)["holders"][0]["metadata"]["why"] == "test"
    assert [found["name"] for found in client.list(prefix="4c4eb8b/python/")] == [name]
assert client.get(name) is None

token = client.acquire(name, ttl=60, wait=1)
client.renew(name, token=token, ttl=90)
client.release(name, token=token)
fails(lockstead.NotHolder, client.renew, name, token)
assert fails(lockstead.Refused, client.acquire, name, ttl=0.001).code == "invalid_ttl"
assert issubclass(lockstead.Unavailable, lockstead.Error)

lock = client.lock(name)
assert client.break_lock(name, fence=lock.fence, reason="test", holder_is_dead=True)["free_in_ms"] == 0
fails(lockstead.NotHolder, lock.release)
client.lock(name).keep(seconds=600)
assert fails(lockstead.Held, client.lock, name, wait=60, keep=600).holders[0]["done"]


async def with_asyncio(name):
    client = lockstead.AsyncClient(timeout=30)
    async with client.lock(name, ttl=60, wait=1, owner="web-3", delay=1, labels={"why": "test"}) as lock:
        assert isinstance(lock, lockstead.AsyncLock)
        assert await client.acquire_as(name, "web-3", ttl=60) == lock.token
        assert [found["name"] async for found in client.list(name)] == [name]
    assert not await lock.wait_until_lost()
    token = await client.acquire(name, ttl=60, wait=1)
    await client.renew(name, token, ttl=90)
    await client.release(name, token)
    async with client.lock(name, keep=600) as lock:
        assert lock.held
    await client.break_lock(name, lock.fence, "test", holder_is_dead=True)
    assert await client.get(name) is None


asyncio.run(with_asyncio("4c4eb8b/python/asyncio"))
