"""The zone of a host whose name for it may be wrong."""

import sys
from datetime import UTC, datetime

import pytest

import lockstead
from lockstead._jobs import zone

NOON = datetime(2024, 7, 1, 12, tzinfo=UTC)


def test_a_job_follows_the_clock_of_a_container_whose_utc_file_is_tokyo_s(kind, result, localtime, name, caplog):
    assert result(kind().declare_job(f"{name}/declared", "0 3 * * *")).hour == 18
    lock = result(kind().lock(name, schedule="0 3 * * *", at=NOON))
    result(lock.done())
    assert lock.period == datetime(2024, 6, 30, 18, tzinfo=UTC)
    assert f"the job '{name}': " in caplog.text


@pytest.mark.parametrize(
    ("content", "rule"),
    [
        (b"TZif2\0\n\xff\nCET-1CEST,M3.5.0,M10.5.0/3\n", "CET-1CEST,M3.5.0,M10.5.0/3"),
        (b"TZif3\n" + b"A" * 128 + b"\n", "A" * 128),
        (b"TZif3\n" + b"A" * 129 + b"\n", None),
        (b"TZif2\nUTC0\n", None),
        (b"TZif2\nJST-9\n\n", None),
        (b"TZif2\nJST-9", None),
        (b"TZif2\nJST\x1b-9\n", None),
        (b"TZif\0\nJST-9\n", None),
        (b"no zone\nJST-9\n", None),
        (b"TZif2".ljust(256 * 1024 - 7) + b"\nJST-9\nmore", None),
    ],
    ids=lambda value: repr(value)[-24:],
)
def test_the_rule_is_the_last_line_of_a_zone_file(localtime, content, rule):
    localtime.write_bytes(content)
    assert zone.host_zone() == ("Etc/UTC", rule)


def test_the_clock_shows_utc_if_the_zone_file_is_empty(localtime):
    localtime.unlink()
    localtime.touch()
    localtime.with_name("timezone").write_text("Asia/Tokyo\n")
    assert zone.host_zone() == ("Asia/Tokyo", "UTC0")


def test_a_stale_name_beside_a_copied_file_is_a_guess_too(localtime):
    localtime.unlink()
    localtime.write_bytes(b"TZif2\nUTC0\n")
    localtime.with_name("timezone").write_text("Europe/Berlin\n")
    assert zone.host_zone() == ("Europe/Berlin", "UTC0")


def test_without_a_zone_file_unix_is_on_utc_and_windows_must_say(localtime, monkeypatch):
    localtime.unlink()
    assert zone.host_zone() == ("UTC", None)
    monkeypatch.setattr(sys, "platform", "win32")
    with pytest.raises(ValueError, match="pass zone"):
        zone.host_zone()


@pytest.mark.parametrize(
    ("tz", "zone", "rule"),
    [("", None, "JST-9"), (":{}", None, "JST-9"), ("Etc/UTC", None, None), ("", "Etc/UTC", None)],
)
def test_only_a_guess_is_sent_with_a_rule(localtime, monkeypatch, proxy, name, tz, zone, rule):
    monkeypatch.setenv("TZ", tz.format(localtime))
    lockstead.Client(proxy.url).lock(name, schedule="@daily", zone=zone).release()
    body = proxy.bodies("acquire")[0]
    assert (body["zone"], body.get("zone_rule", "absent")) == ("Etc/UTC", rule or "absent")


def test_a_decorated_job_follows_an_update_of_the_zone_data(localtime, proxy, name):
    job = lockstead.Client(proxy.url).locked(name, schedule="@daily")(lambda: None)
    localtime.write_bytes(b"TZif2\nCST-8\n")
    job()
    assert proxy.bodies("acquire")[0]["zone_rule"] == "CST-8"
