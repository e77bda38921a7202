"""A report that one of several servers makes each night. Start this on all of them, by cron at 03:00.

SQLite stands for the database that your servers share.
"""

import sqlite3

import lockstead

TABLE = "CREATE TABLE IF NOT EXISTS report (id INTEGER PRIMARY KEY, body TEXT NOT NULL, fence BIGINT NOT NULL)"
WRITE = """
INSERT INTO report (id, body, fence) VALUES (:id, :body, :fence)
ON CONFLICT (id) DO UPDATE SET body = excluded.body, fence = excluded.fence WHERE report.fence <= excluded.fence
"""


def make_report(fence: int) -> None:
    with sqlite3.connect("reports.db") as database:
        database.execute(TABLE)
        report = {"id": 1, "body": "all is well", "fence": fence}
        if database.execute(WRITE, report).rowcount == 0:
            raise RuntimeError("the report was not written: another server has taken the lock since")


if __name__ == "__main__":
    try:
        # If this server fails, one that still waits makes the report. So the wait is longer than the work.
        with lockstead.Client().lock("reports/nightly", schedule="0 3 * * *", wait=60) as lock:
            make_report(lock.fence)
        print("this server has made the report")
    except lockstead.Held as held:
        if held.paused and not isinstance(held, lockstead.AlreadyDone):
            raise  # The lock is paused, so no server makes the report.
        print(f"nothing to do here: {held}")
