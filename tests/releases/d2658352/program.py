"""A program written against the Python client of d2658352. It needs a new cluster at LOCKSTEAD_ENDPOINTS."""

import asyncio
import http.client
import json
import os

import lockstead
import pytest

NAME = "d2658352/python/paused"

client = lockstead.Client(timeout=30)


def pause() -> None:
    connection = http.client.HTTPConnection(os.environ["LOCKSTEAD_ENDPOINTS"].split(",")[0].removeprefix("http://"))
    body = json.dumps({"name": NAME, "reason": "the sale is on"})
    connection.request("POST", "/v1/admin/locks/pause", body, {"content-type": "application/json"})
    assert connection.getresponse().status == 200
    connection.close()


def why_paused() -> str | None:
    with pytest.raises(lockstead.Held) as refusal:
        client.lock(NAME)
    return refusal.value.paused


async def why_paused_with_asyncio() -> str | None:
    with pytest.raises(lockstead.Held) as refusal:
        await lockstead.AsyncClient(timeout=30).lock(NAME)
    return refusal.value.paused


# A refusal tells a paused lock from one that is only held.
token = client.acquire(NAME, ttl=60)
assert why_paused() is None
pause()
assert why_paused() == "the sale is on"
client.release(NAME, token)
assert why_paused() == asyncio.run(why_paused_with_asyncio()) == "the sale is on"

# A user's test may raise the error itself.
assert lockstead.Held("refused", name=NAME, paused="a test").paused == "a test"
