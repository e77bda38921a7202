"""Does what each line of the input asks for, with `Client`, or with `AsyncClient` after `--async`."""

import asyncio
import functools
import inspect
import json
import os
import signal
import sys
import time
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from typing import Any

import lockstead

KINDS = {
    ValueError: "refused",
    lockstead.AlreadyDone: "held",
    lockstead.Held: "held",
    lockstead.NotHolder: "not_holder",
    lockstead.Refused: "refused",
    lockstead.Unavailable: "unavailable",
}


class Cancelled(Exception):
    """Ends a blocking call from outside, as Ctrl-C does."""


class Failed(Exception):
    """Ends the work without success."""


def cancel(*_signal: object) -> None:
    raise Cancelled


def fork(*_signal: object) -> None:
    """The child answers the present request and ends. Then the parent goes on."""
    if child := os.fork():
        os.waitpid(child, 0)


async def result(value: Any) -> Any:
    """What a method of either client returns in the end."""
    return await value if inspect.isawaitable(value) else value


async def is_lost(lock: Any, within: float) -> bool:
    if isinstance(lock, lockstead.Lock):
        return lock.wait_until_lost(within)
    try:
        return bool(await asyncio.wait_for(lock.wait_until_lost(), within))
    except TimeoutError:
        return False


def note_run(name: str) -> None:
    if path := os.environ.get("LOCKSTEAD_WORK_LOG"):
        with open(path, "a", encoding="utf-8") as log:
            log.write(f"{name}\n")


async def do(lock: Any, work: float, fails: bool) -> None:
    note_run(lock.name)
    await is_lost(lock, work)
    if fails:
        raise Failed


async def lock_unless_cancelled(client: Any, after: float, **options: Any) -> Any:
    """Returns None if the wait was cancelled."""
    if isinstance(client, lockstead.AsyncClient):
        taking = asyncio.ensure_future(client.lock(**options))
        await asyncio.wait({taking}, timeout=after)
        taking.cancel()
        return None if await asyncio.wait({taking}) and taking.cancelled() else taking.result()
    taken: list[lockstead.Lock] = []
    signal.signal(signal.SIGALRM, cancel)
    try:
        signal.setitimer(signal.ITIMER_REAL, after)
        taken.append(client.lock(**options))
        signal.setitimer(signal.ITIMER_REAL, 0)
    except Cancelled:
        pass
    return taken[0] if taken else None


def named(name: str, options: dict[str, Any]) -> dict[str, Any]:
    """The arguments of `lock`. With a pool, `name` is only the key of the guard."""
    return options if "any_of" in options else {"name": name, **options}


async def nest(client: Any, name: str, outer: dict[str, Any], inner: dict[str, Any]) -> dict[str, Any]:
    if isinstance(client, lockstead.AsyncClient):
        async with client.lock(**named(name, outer)), client.lock(**named(name, inner)):
            return {}
    with client.lock(**named(name, outer)), client.lock(**named(name, inner)):
        return {}


async def perform_on_many(
    client: Any, locks: dict[str, Any], op: str, prefix: str, count: int = 0, **options: Any
) -> dict[str, Any]:
    names = [name for name in locks if name.startswith(prefix)]
    if op == "held_many":
        return {"held": sum(locks[name].held for name in names)}
    if op == "unlock_many":
        for name in names:
            await result(locks.pop(name).release())
    for number in range(count):
        locks[f"{prefix}{number}"] = await result(client.lock(f"{prefix}{number}", **options))
    return {}


async def take_and_release(client: Any, name: str, block: float, options: dict[str, Any]) -> str:
    try:
        lock = await result(client.lock(name, **options))
    except lockstead.Error as error:
        return "unsent" if isinstance(error, lockstead.Unavailable) and "nothing was sent" in str(error) else "failed"
    time.sleep(block)  # noqa: ASYNC251 - it is meant to block the loop
    try:
        await result(lock.release())
    except lockstead.Error:
        return "failed"
    return "done"


def without_loop(call: Coroutine[Any, Any, str]) -> str:
    """Runs a coroutine that never suspends. An event loop for each thread would cost three descriptors."""
    try:
        call.send(None)
    except StopIteration as end:
        return str(end.value)
    raise RuntimeError("a call of the blocking client has suspended")


async def burst(
    client: Any, prefix: str, count: int, locks: int = 0, block: float = 0, **options: Any
) -> dict[str, Any]:
    """Starts all its callers at once. Each takes one of `locks`, or its own, blocks its thread, and releases it."""
    calls = [
        take_and_release(client, f"{prefix}{number % (locks or count)}", block, options) for number in range(count)
    ]
    if isinstance(client, lockstead.AsyncClient):
        outcomes = await asyncio.gather(*calls)
    else:
        with ThreadPoolExecutor(count) as threads:
            outcomes = list(threads.map(without_loop, calls))
    return {"done": outcomes.count("done"), "unsent": outcomes.count("unsent")}


async def perform_on_watch(client: Any, watches: list[Any], op: str, **options: Any) -> dict[str, Any]:
    is_async = isinstance(client, lockstead.AsyncClient)
    if op == "next":
        event = await watches[-1].__anext__() if is_async else next(watches[-1])
        return {**vars(event), "message": event.message}
    if op == "watch":
        watches.append(client.watch(**options) if "name" in options else client.watch_prefix(**options))
    else:  # The watch stays in the list, so that it is not the garbage collector that closes it.
        await result(watches[-1].aclose() if is_async else watches[-1].close())
    return {}


async def perform(client: Any, locks: dict[str, Any], /, op: str, name: str = "", **options: Any) -> dict[str, Any]:
    if "at" in options:
        options["at"] = datetime.fromisoformat(options["at"])
    guard = options.pop("guard", name)
    if op == "nest":
        return await nest(client, name, **options)
    if op in ("lock_many", "held_many", "unlock_many"):
        return await perform_on_many(client, locks, op, **options)
    if op == "burst":
        return await burst(client, **options)
    if op in ("acquire", "acquire_as"):
        options.pop("labels", None)  # These calls take none.
        return {"token": await result(getattr(client, op)(name, **options))}
    if op in ("renew", "release"):
        await result(getattr(client, op)(name, **options))
        return {}
    if op in ("lock", "cancel"):
        options = named(name, options)
        taking = lock_unless_cancelled(client, **options) if op == "cancel" else client.lock(**options)
        lock = await result(taking)
        if lock is None:
            return {"cancelled": True}
        locks[guard] = lock
        return {
            "token": lock.token,
            "fence": lock.fence,
            "names": lock.names,
            "valid_for": lock.valid_for,
            "period": lock.period,
        }
    if op == "held":
        return {"held": locks[guard].held, "valid_for": locks[guard].valid_for, "reason": locks[guard].lost_reason}
    if op == "lost":
        return {"lost": await is_lost(locks[guard], options["within"]), "reason": locks[guard].lost_reason}
    if op == "unlock":
        lock = locks.pop(guard)
        await result(
            lock.keep(options["keep"]) if "keep" in options else getattr(lock, options.get("result", "release"))()
        )
        return {}
    if op == "with":
        work, fails = options.pop("work"), options.pop("fails", False)
        try:
            if isinstance(client, lockstead.AsyncClient):
                async with client.lock(**named(name, options)) as lock:
                    await do(lock, work, fails)
            else:
                with client.lock(**named(name, options)) as lock:
                    await do(lock, work, fails)
        except Failed:
            return {"failed": True}
        return {"fence": lock.fence, "names": lock.names, "period": lock.period}
    if op == "job":
        job = await result(client.job(name)) or {}
        ends = {f"{end}_fence": (job.get(f"last_{end}") or {}).get("fence") for end in ("success", "failure")}
        return {**job, **ends, "found": bool(job)}
    if op == "get":
        found = await result(client.get(name)) or {"holders": [], "waiters": []}
        fences = [holder["fence"] for holder in found["holders"]]
        return {**found, "fences": fences, "waiters": len(found["waiters"])}
    if op == "list":
        found = client.list(**options)
        listed = [lock async for lock in found] if isinstance(client, lockstead.AsyncClient) else list(found)
        return {"names": [lock["name"] for lock in listed], "locks": listed}
    if op == "break":
        broken = await result(client.break_lock(name, **options))
        return {"free_in": broken["free_in_ms"] / 1000}
    raise ValueError(f"unknown op {op!r}")


async def answer_to(request: dict[str, Any], client: Any, locks: dict[str, Any], watches: list[Any]) -> dict[str, Any]:
    try:
        if request["op"] in ("watch", "next", "unwatch"):
            return await perform_on_watch(client, watches, **request)
        return await perform(client, locks, **request)
    except (lockstead.Error, ValueError) as error:
        answer: dict[str, Any] = {"error": KINDS[type(error)], "message": str(error)}
        if isinstance(error, lockstead.Held):
            answer["fences"] = [holder["fence"] for holder in error.holders]
            answer["name"] = error.name
            answer.update(period=error.period, holder_period=error.holder_period, paused=error.paused)
        if isinstance(error, lockstead.AlreadyDone):
            answer.update(already_done=True, success_fence=error.last_success["fence"])
        return answer


async def main() -> None:
    is_async = "--async" in sys.argv
    kind = lockstead.AsyncClient if is_async else lockstead.Client
    timeout = float(os.environ.get("LOCKSTEAD_TIMEOUT", "10"))
    first = kind(timeout=timeout)
    # It is made only when needed, because a key file may be a pipe.
    second = functools.cache(lambda: kind(timeout=timeout))
    locks: dict[str, Any] = {}
    watches: list[Any] = []
    started: list[asyncio.Future[dict[str, Any]]] = []
    loop = asyncio.get_running_loop()
    parent = os.getpid()
    signal.signal(signal.SIGUSR1, fork)
    while line := await asyncio.to_thread(sys.stdin.readline):
        request = json.loads(line)
        client = second() if request.pop("second", False) else first
        if request["op"] == "join":
            answer = await started.pop()
        elif request.pop("background", False):
            call = answer_to(request, client, locks, watches)
            started.append(loop.create_task(call) if is_async else loop.run_in_executor(None, asyncio.run, call))
            answer = {}
        else:
            answer = await answer_to(request, client, locks, watches)
        print(json.dumps(answer, default=datetime.isoformat), flush=True)
        if os.getpid() != parent:
            os._exit(0)


if __name__ == "__main__":
    asyncio.run(main())
