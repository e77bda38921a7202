"""Python's service for `test_waits.py`. Its workers are threads, or tasks after `--async`."""

import asyncio
import json
import os
import sys
import threading
import time

import lockstead

SECONDS = 300


def report(names: list[str], fences: list[int]) -> None:
    os.write(sys.stdout.fileno(), json.dumps({"names": names, "fences": fences}).encode() + b"\n")


def nest(client: lockstead.Client, names: list[str], work: float, fences: list[int]) -> None:
    if len(fences) == len(names):
        time.sleep(work)
        report(names, fences)
        return
    with client.lock(names[len(fences)], ttl=SECONDS, wait=SECONDS) as lock:
        nest(client, names, work, [*fences, lock.fence])


async def nest_async(client: lockstead.AsyncClient, names: list[str], work: float, fences: list[int]) -> None:
    if len(fences) == len(names):
        await asyncio.sleep(work)
        report(names, fences)
        return
    async with client.lock(names[len(fences)], ttl=SECONDS, wait=SECONDS) as lock:
        await nest_async(client, names, work, [*fences, lock.fence])


def serve() -> None:
    client = lockstead.Client()
    for worker in map(json.loads, sys.stdin):
        threading.Thread(target=nest, args=[client, worker["names"], worker["work"], []], daemon=True).start()


async def serve_async() -> None:
    client = lockstead.AsyncClient()
    tasks = []
    while line := await asyncio.to_thread(sys.stdin.readline):
        worker = json.loads(line)
        tasks.append(asyncio.create_task(nest_async(client, worker["names"], worker["work"], [])))


if "--async" in sys.argv:
    asyncio.run(serve_async())
else:
    serve()
