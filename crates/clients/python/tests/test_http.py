"""Heads are cached. That must never mix up two requests or two responses."""

import pytest

from lockstead._address import Address
from lockstead._protocol.outcomes import Response
from lockstead._transport.http import Reader, encode

OK = b"HTTP/1.1 200 OK\r\nlockstead-cluster: c\r\nlockstead-leader: l\r\ncontent-length: 2\r\n\r\n"
CLOSING = b"HTTP/1.1 409 Conflict\r\nconnection: close\r\ncontent-length: 2\r\n\r\n"
CHUNKED = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\ncontent-length: 12\r\n\r\n"


@pytest.mark.parametrize(
    ("received", "expected"),
    [
        (OK + b"{}", Response(200, b"{}", "c", "l", is_reusable=True)),
        (OK + b"[]", Response(200, b"[]", "c", "l", is_reusable=True)),
        (OK + b"{", None),
        (OK + b"{}more", Response(200, b"{}", "c", "l", is_reusable=False)),
        (b"HTTP/1.1 103 Early Hints\r\n\r\n" + OK + b"{}", Response(200, b"{}", "c", "l", is_reusable=True)),
        (CLOSING + b"{}", Response(409, b"{}", None, None, is_reusable=False)),
        (CHUNKED + b"2\r\n{}\r\n0\r\n\r\n", Response(200, b"{}", None, None, is_reusable=True)),
    ],
)
def test_a_response_means_the_same_when_its_head_is_known(received: bytes, expected: Response | None) -> None:
    for _ in range(2):
        reader = Reader()
        reader.add(received)
        assert reader.response(is_closed=False) == expected


def test_each_request_has_its_own_length_key_and_body() -> None:
    address = Address("https", "a", 443, "/locks")
    for name, key in ("a", "lsk_1"), ("b", "lsk_1"), ("longer", "lsk_1"), ("a", "lsk_2"):
        head, body = encode(address, "/path", {"name": name}, "c", key).decode().split("\r\n\r\n")
        first, *headers = head.lower().split("\r\n")
        assert (first, body) == ("post /locks/path http/1.1", f'{{"name": "{name}"}}')
        assert [line for line in headers if "length" in line] == [f"content-length: {len(body)}"]
        assert f"authorization: bearer {key}" in headers
