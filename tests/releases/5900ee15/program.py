"""A program written against the Python client of 5900ee15. It needs a new cluster at LOCKSTEAD_ENDPOINTS."""

import asyncio

import lockstead
import pytest

NAME = "5900ee15/python/nested"

client = lockstead.Client(timeout=30)


def check_held() -> None:
    with pytest.raises(lockstead.Held):
        client.acquire(NAME, ttl=60)


async def nest_with_asyncio() -> None:
    lock = await lockstead.AsyncClient(timeout=30).lock(NAME, ttl=60)
    async with lock:
        async with lock:
            check_held()
        check_held()


# A lock lasts until its outermost block ends.
with client.lock(NAME, ttl=60) as lock:
    with lock:
        check_held()
    check_held()
asyncio.run(nest_with_asyncio())
client.release(NAME, client.acquire(NAME, ttl=60))
