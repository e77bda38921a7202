"""A program written against the Python client of 9f7ba7ec. It needs a new cluster at LOCKSTEAD_ENDPOINTS."""

import asyncio
import http.client
import json
import os
from concurrent.futures import Future, ThreadPoolExecutor

import lockstead
import pytest

PREFIX = "9f7ba7ec/python/"
NIGHTLY = "0 3 * * *"

client = lockstead.Client(timeout=30)


def operate(verb: str, **body: object) -> None:
    connection = http.client.HTTPConnection(os.environ["LOCKSTEAD_ENDPOINTS"].split(",")[0].removeprefix("http://"))
    connection.request("POST", f"/v1/admin/locks/{verb}", json.dumps(body), {"content-type": "application/json"})
    assert connection.getresponse().status == 200
    connection.close()


def pauses(name: str) -> None:
    with client.lock(name) as holder:
        operate("pause", name=name, reason="the sale is on")
        assert holder.held
    with pytest.raises(lockstead.Held, match="the sale is on") as held:
        client.lock(name, wait=0.1, labels={"standby": True})
    assert (held.value.name, list(held.value.holders)) == (name, [])
    with client.lock(any_of=[name, name + "/2"]) as other:
        assert other.name == name + "/2"
    operate("resume", name=name)
    client.lock(name).release()


def losses(name: str) -> None:
    token = client.acquire(name, ttl=60)
    state = client.get(name)
    assert state
    operate("break", name=name, fence=state["holders"][0]["fence"], reason="it hangs", holder_is_dead=True)
    with pytest.raises(lockstead.NotHolder, match="it hangs"):
        client.renew(name, token)

    with client.lock(name) as ended:
        pass
    with pytest.raises(lockstead.NotHolder), ended:
        pytest.fail("a block ran without its lock")


def returned_work(name: str) -> None:
    with ThreadPoolExecutor(1) as pool:

        @client.locked(name, schedule=NIGHTLY, zone="UTC")
        def fails_later() -> list[Future[int]]:
            return [pool.submit(int, "1"), pool.submit(int, "no number")]

        with pytest.raises(ValueError, match="no number"):
            fails_later()
    job = client.job(name)
    assert job
    assert (job["last_start"]["result"], job["last_success"]) == ("failed", None)


async def with_asyncio(name: str) -> None:
    client = lockstead.AsyncClient(timeout=30)
    async with client.lock(name) as ended:
        operate("pause", name=name, reason="the sale is on")
    with pytest.raises(lockstead.Held, match="the sale is on"):
        await client.lock(name, wait=0.1)
    with pytest.raises(lockstead.NotHolder):
        async with ended:
            pytest.fail("a block ran without its lock")


pauses(PREFIX + "paused")
losses(PREFIX + "broken")
returned_work(PREFIX + "job")
asyncio.run(with_asyncio(PREFIX + "asyncio"))
