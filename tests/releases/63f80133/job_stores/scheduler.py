"""The program that wrote the job stores beside it with the client of 0.8.0, and that runs their jobs.

The stores are never changed. They name the functions of this file, so those stay too. With Python 3.15, APScheduler
3.11.4, SQLAlchemy 2.1.11, and a new node at LOCKSTEAD_ENDPOINTS, they were recorded like this:

    git archive 63f80133 crates/clients/python | tar --extract --directory OLD
    PYTHONPATH=OLD/crates/clients/python python3 scheduler.py record

No store has a client with an API key or TLS, because 0.8.0 can't pickle one.
"""

import functools
import os
import queue
import socket
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import urlsplit

import lockstead
from apscheduler.events import EVENT_JOB_ERROR, EVENT_JOB_EXECUTED
from apscheduler.jobstores.memory import MemoryJobStore
from apscheduler.jobstores.sqlalchemy import SQLAlchemyJobStore
from apscheduler.schedulers.background import BackgroundScheduler
from apscheduler.triggers.cron import CronTrigger
from lockstead.apscheduler import add_job_on_one_host, run_on_one_host

# The address in the stored clients. `send_everything_to` leads it to the node.
ENDPOINT = "http://localhost:1"
DAILY = CronTrigger(hour=3, timezone="UTC")
# A job with these options runs as soon as it is loaded.
OVERDUE: dict[str, Any] = {"next_run_time": datetime(2026, 1, 1, 3, tzinfo=UTC), "misfire_grace_time": None}


def function(*args: object, **kwargs: object) -> None:
    note(f"function {args} {kwargs}")


def cleanup() -> None:
    note("cleanup")


async def coroutine() -> None:
    note("coroutine")


class Report:
    def __call__(self) -> None:
        note("object")

    def method(self) -> None:
        note("method")

    @classmethod
    def class_method(cls) -> None:
        note("class method")


def note(work: str) -> None:
    with open("work.txt", "a") as file:
        file.write(f"{work}\n")


KINDS: dict[str, Callable[[], object]] = {
    "function": function,
    "coroutine": coroutine,
    "partial": functools.partial(function, 1),
    "object": Report(),
    "method": Report().method,
    "class_method": Report.class_method,
}


def open_store(file: str) -> BackgroundScheduler:
    scheduler = BackgroundScheduler(timezone="UTC")
    scheduler.add_jobstore(SQLAlchemyJobStore(f"sqlite:///{file}"))
    scheduler.start(paused=True)
    return scheduler


def add_with_keep(scheduler: BackgroundScheduler, name: str, job: object, **kwargs: object) -> None:
    """The ID of each job is the name of its lock."""
    options = {"id": name, "args": [job, 3000], "kwargs": {"lock_name": name, **kwargs}, "coalesce": True}
    scheduler.add_job(run_on_one_host, "interval", days=1, **options, **OVERDUE)


def record_without_client() -> None:
    scheduler = open_store("without_client.sqlite")
    for kind, job in KINDS.items():
        add_job_on_one_host(scheduler, job, DAILY, id=f"cron/{kind}", lock_name=f"cron/{kind}", **OVERDUE)
        add_with_keep(scheduler, f"keep/{kind}", job)
    # This one has arguments. Its client is not stored.
    options: dict[str, Any] = {"args": [1], "kwargs": {"a": 2}, "overdue_after": timedelta(hours=1), **OVERDUE}
    options |= {"id": "jobs/function", "lock_name": "jobs/function", "client": lockstead.Client(ENDPOINT)}
    add_job_on_one_host(scheduler, function, DAILY, **options)
    scheduler.shutdown()


def record_with_client() -> None:
    scheduler = open_store("with_client.sqlite")
    # A client that has been used also stores what it has learnt, such as the cluster's ID.
    used = lockstead.Client(ENDPOINT, timeout=60)
    with used.lock("recording", keep=1):
        pass
    clients = {
        "new": lockstead.Client(ENDPOINT, timeout=60),
        "used": used,
        "async": lockstead.AsyncClient(ENDPOINT, timeout=timedelta(minutes=1)),
        "options": lockstead.Client([ENDPOINT, "localhost:2"], timeout=60, key="", ca="ca.pem"),
    }
    for kind, client in clients.items():
        add_with_keep(scheduler, f"keep/{kind}", function, client=client)
    scheduler.shutdown()
    print("the cluster's ID is", used._calls._cluster.id)


def record_without_lock_name() -> None:
    """Each job has the default lock name, which is also its ID. A partial or a callable object has no default."""
    scheduler = open_store("without_lock_name.sqlite")
    options: dict[str, Any] = {"days": 1, "coalesce": True, **OVERDUE}
    for kind in "function", "coroutine", "method", "class_method":
        scheduler.add_job(run_on_one_host, "interval", id=f"jobs/{kind}", args=[KINDS[kind], 3000], **options)
    kwargs = {"job": cleanup, "keep": timedelta(minutes=50), "client": lockstead.Client(ENDPOINT, timeout=60)}
    scheduler.add_job(run_on_one_host, "interval", id="jobs/cleanup", kwargs=kwargs, **options)
    scheduler.shutdown()


def run(file: str) -> None:
    """Runs each job of a store once."""
    scheduler = open_store(file)
    count = len(scheduler.get_jobs())
    # Stored jobs get their executor when the program adds a job. This one is paused.
    scheduler.add_jobstore(MemoryJobStore(), "memory")
    client = lockstead.Client(ENDPOINT, timeout=60)
    add_job_on_one_host(scheduler, print, DAILY, lock_name="new", client=client, jobstore="memory", next_run_time=None)
    ends: queue.Queue[Any] = queue.Queue()
    scheduler.add_listener(ends.put, EVENT_JOB_EXECUTED | EVENT_JOB_ERROR)
    scheduler.resume()
    for _ in range(count):
        if error := ends.get(timeout=120).exception:
            raise error
    scheduler.shutdown()


def send_everything_to(node: str) -> None:
    """A stored client has its addresses, but each test's node has another."""
    url, resolve = urlsplit(node), socket.getaddrinfo
    vars(socket)["getaddrinfo"] = lambda *_, **options: resolve(url.hostname, url.port, **options)


if __name__ == "__main__":
    send_everything_to(os.environ["LOCKSTEAD_ENDPOINTS"])
    if sys.argv[1] == "record":
        record_without_client()
        record_with_client()
        record_without_lock_name()
    else:
        run(sys.argv[2])
