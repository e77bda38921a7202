"""What a caller may pass, and what is refused before anything is sent."""

import asyncio
import contextlib
import functools
import math
import pickle
import ssl
import subprocess
from datetime import timedelta
from decimal import Decimal
from pathlib import Path

import pytest
from support import NODE, TIMEOUT, forward

import lockstead

DURATIONS = ["ttl", "wait", "delay", "keep"]
BAD = [(option, value) for option in DURATIONS for value in (math.nan, "20h", "5", None, [1])]
BAD += [("ttl", math.inf), ("delay", math.inf), ("keep", math.inf), ("keep", 1e308), ("keep", -1)]
BAD += [("name", 7), ("owner", 7), ("labels", ["a"]), ("labels", {"a": None})]
BAD += [("shared", "no"), ("also", 7), ("also", b"ab"), ("also", ["a", 7]), ("permits", 1)]
BAD += [(option, value) for option in ("limit", "permits") for value in (0, -1, 1.5, "4", True)]


@pytest.mark.parametrize("method", ["lock", "locked"])
def test_a_bad_option_is_named_before_anything_is_sent(kind, proxy, method):
    for option, value in BAD:
        with pytest.raises((TypeError, ValueError), match=option):
            getattr(kind(proxy.url), method)(**{"name": "x", option: value})
    assert proxy.asked == []


def test_natural_types_are_taken(kind, result, client, name):
    labels = {"order": 7, "urgent": True, "file": Path("a")}
    taker = kind([NODE], timeout=timedelta(minutes=1))
    lock = result(taker.lock(name, ttl=timedelta(hours=1), wait=math.inf, delay=Decimal("0.0004"), labels=labels))
    assert lock.valid_for > 3000
    assert client.get(name)["holders"][0]["metadata"].items() > {"order": "7", "urgent": "true", "file": "a"}.items()
    result(lock.keep(timedelta(minutes=10)))
    assert client.get(name)["holders"][0]["done"]


def test_a_tiny_ttl_does_not_mean_30_s(client, name):
    with pytest.raises(lockstead.Refused, match="ttl"):
        client.acquire(name, ttl=1e-5)


def test_a_keep_that_is_too_long_is_refused_before_the_work(kind, result, client, name):
    with pytest.raises(lockstead.Refused, match=r"keep.*--ttl-max-ms"):
        result(kind().lock(name, keep=timedelta(days=6)))
    assert client.get(name) is None


def test_a_keep_that_is_too_long_after_the_work_still_holds_the_others_off(kind, result, client, name):
    lock = result(kind().lock(name))
    with pytest.raises(lockstead.Refused, match="keep"):
        result(lock.keep(6 * 86_400))
    holder = client.get(name)["holders"][0]
    assert holder["done"]
    assert holder["expires_in_ms"] > 80_000_000


@pytest.mark.parametrize("form", [" HTTP://{}/locks// , ", "{}/locks\n", ",http://{0}/locks/ {0}/locks"])
def test_endpoints_may_be_untidy_and_have_a_prefix(proxy, name, form):
    proxy.answer = lambda asked: forward(asked._replace(path=asked.path.removeprefix("/locks"))).whole()
    assert lockstead.Client(form.format(f"LocalHost:{proxy.server_port}")).get(name) is None
    assert all(asked.path.startswith(("/locks/livez", "/locks/v1/")) for asked in proxy.asked)


@pytest.mark.parametrize(
    "endpoints", ["http://me:secret@a/b", "ftp://me:secret@a", "http://me:secret,x@a", "a/?secret"]
)
def test_a_bad_endpoint_does_not_show_its_password(endpoints):
    with pytest.raises(ValueError, match="not an address") as refused:
        lockstead.Client(endpoints)
    assert "secret" not in str(refused.value)


@pytest.mark.parametrize("content", [None, b"", b"\xef\xbb\xbf \r\n", b"lsk_a\nlsk_b", b"lsk_a" * 5000])
def test_a_bad_key_file_is_named_unless_there_is_a_key_as_well(tmp_path, monkeypatch, content):
    file = tmp_path / "the-file"
    if content is not None:
        file.write_bytes(content)
    monkeypatch.setenv("LOCKSTEAD_KEY_FILE", str(file))
    with pytest.raises((OSError, ValueError), match="the-file") as refused:
        lockstead.Client("https://127.0.0.1:1")
    assert "lsk_a" not in str(refused.value)
    monkeypatch.setenv("LOCKSTEAD_KEY", "lsk_secret")
    lockstead.Client("https://127.0.0.1:1")


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("length", [20, 8192])
def test_a_key_file_must_be_utf8(tmp_path, encoding, length):
    (tmp_path / "the-file").write_text("lsk_secret".ljust(length, "a"), encoding=encoding)
    with pytest.raises(ValueError, match=r"the-file.* must be UTF-8") as refused:
        lockstead.Client("https://127.0.0.1:1", key_file=tmp_path / "the-file")
    assert "secret" not in str(refused.value)


def test_a_ca_file_must_be_pem_in_utf8(tmp_path):
    command = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout /dev/null -subj /CN=a"
    pem = subprocess.check_output(command.split(), text=True, timeout=TIMEOUT)
    for content in pem.encode("utf-16"), pem.encode("utf-16-le"), ssl.PEM_cert_to_DER_cert(pem):
        (tmp_path / "ca.pem").write_bytes(content)
        with pytest.raises(ssl.SSLError, match=r"ca\.pem must be PEM in UTF-8"):
            lockstead.Client("https://127.0.0.1:1", ca=tmp_path / "ca.pem")


def test_the_longest_jwt_fits_a_key_file_but_is_no_path(tmp_path):
    jwt = "eyJ.secret-_.".ljust(8192, "a")
    (tmp_path / "key").write_text(f"{jwt}\r\n", encoding="utf-8-sig")
    lockstead.Client("https://127.0.0.1:1", key_file=tmp_path / "key")
    with pytest.raises(ValueError, match="not the key itself") as refused:
        lockstead.Client("https://127.0.0.1:1", key_file=jwt)
    assert "secret" not in str(refused.value)


def test_a_client_and_an_error_survive_their_way_to_another_process(client, name):
    with client.lock(name) as lock, pytest.raises(lockstead.Held) as held:
        pickle.loads(pickle.dumps(client)).acquire(name)
    assert pickle.loads(pickle.dumps(held.value)).holders[0]["fence"] == lock.fence


def test_a_decorated_function_takes_the_lock_at_each_call(kind, client, name):
    locked = kind().locked(name)

    @locked
    def fence(plus):
        return client.get(name)["holders"][0]["fence"] + plus

    @locked
    async def fence_async():
        await asyncio.sleep(0)
        return fence.__wrapped__(0)

    assert client.get(name) is None
    assert fence(0) < fence(plus=0) < asyncio.run(fence_async())
    assert client.get(name) is None


def test_work_that_would_run_after_the_release_is_not_decorated(client, name):
    def steps():
        yield

    for work in 7, steps, functools.partial(steps), contextlib.contextmanager(steps):
        with pytest.raises(TypeError):
            client.locked(name)(work)
    with pytest.raises(TypeError, match="coroutine"):
        client.locked(name, keep=600)(lambda: asyncio.sleep(0))()
    with pytest.raises(TypeError, match="generator"):
        client.locked(name, keep=600)(lambda: steps())()
    assert client.get(name) is None


def test_taking_a_lock_can_be_a_task(client, name):
    async def main():
        lock = await asyncio.create_task(lockstead.AsyncClient().lock(name))
        assert lock.held
        await lock.release()

    asyncio.run(main())
    assert client.get(name) is None


def test_a_keep_that_is_over_already_releases_the_lock(client, name):
    client.lock(name).keep(-0.5)
    assert client.get(name) is None


def test_a_wait_of_true_is_one_second_with_a_warning(client, name, caplog):
    client.lock(name, wait=True).release()
    assert "wait=True waits for only one second" in caplog.text
