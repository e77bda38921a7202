"""The fixtures that pottery's tests need, and that its package lacks. A pytest plugin for test_python.py."""

import os
from collections.abc import AsyncIterator, Iterator

import pytest
from redis import Redis
from redis.asyncio import Redis as AIORedis


@pytest.fixture
def redis_url() -> str:
    return f"redis://localhost:{os.environ['REDIS_PORT']}/1"


@pytest.fixture
def redis(redis_url: str) -> Iterator[Redis]:
    with Redis.from_url(redis_url) as client:
        client.flushdb()
        yield client


@pytest.fixture
async def aioredis(redis_url: str) -> AsyncIterator[AIORedis]:
    async with AIORedis.from_url(redis_url) as client:
        await client.flushdb()
        yield client
