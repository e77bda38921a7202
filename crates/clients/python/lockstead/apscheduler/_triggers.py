"""The translation of APScheduler's triggers to schedules and zones."""

import os
import weakref
import zoneinfo
from contextlib import suppress
from datetime import UTC, date

from apscheduler.triggers.cron import CronTrigger

from .._jobs import zone
from .._protocol.requests import Zone

WEEK = [date.fromisocalendar(2024, 1, day) for day in range(1, 8)]

# A `ZoneInfo` reads its file once. So its triggers keep their times when the host's zone data is updated.
_as_first_seen: weakref.WeakKeyDictionary[zoneinfo.ZoneInfo, Zone] = weakref.WeakKeyDictionary()


def schedule_of(trigger: CronTrigger) -> str:
    """The trigger as a cron expression in Lockstead's dialect."""
    if not isinstance(trigger, CronTrigger):
        raise _untranslatable(f"a trigger of the type {type(trigger).__name__}")
    if trigger.jitter:
        raise _untranslatable("jitter")
    fields = {field.name: field for field in trigger.fields}
    text = {name: str(field) for name, field in fields.items()}
    for name in "year", "week":
        if text[name] != "*":
            raise _untranslatable(f"{name}={text[name]!r}")
    if " " in text["day"]:  # As in "2nd fri".
        raise _untranslatable(f"day={text['day']!r}")

    weekdays = "*"
    if text["day_of_week"] != "*":
        # APScheduler counts from Monday as 0, and cron from Sunday.
        matching = [day for day in WEEK if fields["day_of_week"].get_next_value(day) == day.weekday()]
        weekdays = ",".join(str(day.isoweekday() % 7) for day in matching)
        # In APScheduler both day fields must match. In cron one is enough, unless there is a plus.
        weekdays = weekdays if text["day"] == "*" else f"+{weekdays}"
    seconds = [] if text["second"] == "0" else [text["second"]]
    return " ".join([*seconds, text["minute"], text["hour"], text["day"].replace("last", "L"), text["month"], weekdays])


def zone_of(trigger: CronTrigger) -> Zone:
    """The zone in which the trigger fires, which is from `zoneinfo` or from `pytz`."""
    tzinfo = trigger.timezone
    name = "UTC" if tzinfo == UTC else getattr(tzinfo, "key", None) or getattr(tzinfo, "zone", None)
    if name is None or name == "local":
        raise ValueError(f"the trigger's time zone {tzinfo} has no IANA name: pass one, as in timezone='Europe/Berlin'")
    if not isinstance(tzinfo, zoneinfo.ZoneInfo):
        return Zone(name)
    # The periods must be the trigger's times. So the host's rule counts only if the trigger has read the host's file.
    return _as_first_seen.setdefault(tzinfo, zone.guess(name) if _is_localtime(name) else Zone(name))


def _is_localtime(name: str) -> bool:
    """Whether `zoneinfo` reads this zone from the file that /etc/localtime links to. A mount may have replaced it."""
    for folder in zoneinfo.TZPATH:
        with suppress(OSError):
            return os.path.samefile(os.path.join(folder, name), zone.LOCALTIME)
    return False


def _untranslatable(what: str) -> ValueError:
    return ValueError(f"a Lockstead schedule can't express {what}: use a CronTrigger without it, or run_on_one_host")
