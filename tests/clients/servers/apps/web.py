"""The application for gunicorn and uvicorn. `test_servers.py` says what each application does."""

import asyncio
import os
import threading
import time
from urllib.parse import parse_qsl

import lockstead

client = lockstead.Client()
async_client = lockstead.AsyncClient()


def note(event, name, detail):
    with open(os.environ["JOURNAL"], "a", encoding="utf-8") as journal:
        journal.write(f"{event} {os.environ['SERVER']} {os.getpid()} {name} {detail}\n")


def work(name, seconds):
    try:
        with client.lock(name, ttl=5, wait=600 if name == "scheduler" else 60) as lock:
            note("begin", name, lock.fence)
            time.sleep(float(seconds))
            note("end", name, lock.fence)
    except lockstead.Error as error:
        # A call that was under way at a fork has to fail in the child.
        note("forked" if "forked" in str(error) else "error", name, error)


def wsgi(request, start_response):
    work(**dict(parse_qsl(request["QUERY_STRING"])))
    start_response("200 OK", [])
    return []


async def asgi(request, _receive, send):
    query = dict(parse_qsl(request["query_string"].decode()))
    try:
        async with async_client.lock(query["name"], ttl=5, wait=60) as lock:
            note("begin", lock.name, lock.fence)
            await asyncio.sleep(float(query["seconds"]))
            note("end", lock.name, lock.fence)
    except lockstead.Error as error:
        note("error", query["name"], error)
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body"})


def stand_by():
    """Waits for a lock from the import on, as a scheduler does that only one process may run."""
    threading.Thread(target=work, args=["scheduler", 1], daemon=True).start()
    while not client.get("scheduler")["waiters"]:
        time.sleep(0.05)
