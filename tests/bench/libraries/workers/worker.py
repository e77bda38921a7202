"""Python's worker. ../worker.py has the commands."""

import os
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack


def connect(system: str) -> Callable[[str], AbstractContextManager[object]]:
    if system == "lockstead":
        import lockstead

        client = lockstead.Client()
        return lambda name: client.lock(name, wait=60)
    if system == "redis":
        from redis import Redis

        redis = Redis.from_url(f"redis://{os.environ['ADDRESS']}")
        return lambda name: redis.lock(name, timeout=30)
    from kazoo.client import KazooClient

    zookeeper = KazooClient(os.environ["ADDRESS"])
    zookeeper.start()
    return lambda name: zookeeper.Lock(f"/{name}")


def main() -> None:
    lock = connect(sys.argv[1])
    releases = ExitStack()
    kept = []
    for line in sys.stdin:
        answer = "done"
        match line.split():
            case ["cycle", name, count]:
                for _ in range(int(count)):
                    with lock(name):
                        pass
            case ["lock", name, count]:
                kept += [releases.enter_context(lock(f"{name}-{index}")) for index in range(int(count))]
            case ["unlock"]:
                releases.close()
                kept.clear()
            case ["count"]:
                answer = sum(guard.held for guard in kept)
        print(answer, flush=True)


main()
