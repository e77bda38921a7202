"""What the tests share. They need a cluster at LOCKSTEAD_ENDPOINTS, without TLS."""

import asyncio
import inspect
import secrets
import ssl
import zoneinfo
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from support import Proxy

import lockstead
from lockstead._jobs import zone


@pytest.fixture
def name() -> str:
    return f"python/{secrets.token_hex(8)}"


@pytest.fixture
def client() -> lockstead.Client:
    return lockstead.Client(timeout=60)


@pytest.fixture
def new_proxy() -> Iterator[Callable[..., Proxy]]:
    proxies: list[Proxy] = []

    def start(tls: ssl.SSLContext | None = None) -> Proxy:
        proxies.append(Proxy(tls))
        return proxies[-1]

    yield start
    for proxy in proxies:
        proxy.close()


@pytest.fixture
def proxy(new_proxy: Callable[[], Proxy]) -> Proxy:
    return new_proxy()


@pytest.fixture(params=[lockstead.Client, lockstead.AsyncClient])
def kind(request: pytest.FixtureRequest) -> Any:
    return request.param


@pytest.fixture
def result() -> Iterator[Callable[[Any], Any]]:
    """What a method of either client returns in the end."""
    loop = asyncio.new_event_loop()
    yield lambda value: loop.run_until_complete(value) if inspect.isawaitable(value) else value
    loop.close()


@pytest.fixture
def localtime(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The /etc/localtime of a container: it links to Etc/UTC, and a mount has put Tokyo's file there."""
    files = (Path(folder, "Asia/Tokyo") for folder in zoneinfo.TZPATH)
    target, link = tmp_path / "zoneinfo/Etc/UTC", tmp_path / "localtime"
    target.parent.mkdir(parents=True)
    target.write_bytes(next(file for file in files if file.exists()).read_bytes())
    link.symlink_to(target)
    monkeypatch.delenv("TZ", raising=False)
    monkeypatch.setattr(zone, "LOCALTIME", str(link))
    monkeypatch.setattr(zone, "TIMEZONE", str(tmp_path / "timezone"))
    return link
