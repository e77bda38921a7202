"""The metrics of a node."""

import http.client
import ssl
from contextlib import closing

from tests.support.cluster import Node


def metrics_of(node: Node) -> dict[str, float]:
    return metrics_at(node.address, node.certificates.context if node.certificates else None)


def metrics_at(address: str, tls: ssl.SSLContext | None = None, timeout: float = 30) -> dict[str, float]:
    """Each series by its name with labels. Raises what `http.client` does if there is no response."""
    if tls:
        connection = http.client.HTTPSConnection(address, timeout=timeout, context=tls)
    else:
        connection = http.client.HTTPConnection(address, timeout=timeout)
    with closing(connection):
        connection.request("GET", "/metrics")
        lines = connection.getresponse().read().decode().splitlines()
    series = (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))
    return {name: float(value) for name, value in series}
