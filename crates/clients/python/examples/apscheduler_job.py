"""A job that APScheduler starts on several hosts each night, and that one of them does.

Start this on all of them, after installing the client with its extra `apscheduler`.
"""

from apscheduler.schedulers.blocking import BlockingScheduler
from apscheduler.triggers.cron import CronTrigger

from lockstead.apscheduler import add_job_on_one_host


def nightly() -> None:
    print("this host does the job")


if __name__ == "__main__":
    scheduler = BlockingScheduler()
    add_job_on_one_host(scheduler, nightly, CronTrigger(hour=3), lock_name="jobs/nightly")
    scheduler.start()
