"""The worker for asyncio. ../worker.py has the commands."""

import asyncio
import os
import sys
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack


def connect(system: str) -> Callable[[str], AbstractAsyncContextManager[object]]:
    if system == "lockstead":
        import lockstead

        client = lockstead.AsyncClient()
        return lambda name: client.lock(name, wait=60)
    from redis.asyncio import Redis

    redis = Redis.from_url(f"redis://{os.environ['ADDRESS']}")
    return lambda name: redis.lock(name, timeout=30)


async def main() -> None:
    lock = connect(sys.argv[1])
    releases = AsyncExitStack()
    kept = []
    commands = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(commands), sys.stdin)
    async for line in commands:
        answer = "done"
        match line.decode().split():
            case ["cycle", name, count]:
                for _ in range(int(count)):
                    async with lock(name):
                        pass
            case ["lock", name, count]:
                kept += [await releases.enter_async_context(lock(f"{name}-{index}")) for index in range(int(count))]
            case ["unlock"]:
                await releases.aclose()
                kept.clear()
            case ["count"]:
                answer = sum(guard.held for guard in kept)
        print(answer, flush=True)


asyncio.run(main())
