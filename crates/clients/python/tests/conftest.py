"""What the tests share. They need a cluster at LOCKSTEAD_ENDPOINTS, without TLS."""

from __future__ import annotations

import asyncio
import inspect
import secrets
import ssl
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from support import Proxy

import lockstead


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
