"""Requests to a node with headers of the caller's choice."""

import http.client
import json
import ssl
from typing import Any

from tests.support.cluster import Node
from tests.support.expect import PATIENCE, Answer


def ask_with(node: Node, headers: dict[str, str], path: str, body: object = None) -> tuple[int, Any]:
    """Status and JSON of the response. With TLS the headers need an API key, because no certificate is sent."""
    if node.certificates:
        context = ssl.create_default_context(cafile=node.certificates.ca)
        connection = http.client.HTTPSConnection(node.address, timeout=PATIENCE, context=context)
    else:
        connection = http.client.HTTPConnection(node.address, timeout=PATIENCE)
    method, text = ("GET", None) if body is None else ("POST", json.dumps(body))
    try:
        connection.request(method, path, text, {"content-type": "application/json"} | headers)
        response = connection.getresponse()
        return response.status, json.loads(response.read(), object_hook=Answer)
    finally:
        connection.close()


def bearer(key: str | None) -> dict[str, str]:
    return {"authorization": f"Bearer {key}"} if key else {}
