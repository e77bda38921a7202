"""Unparsed replies of a node's Redis port, so that releases can be compared byte for byte."""

import re
import socket

from tests.support.cluster import Node
from tests.support.expect import PATIENCE
from tests.support.ports import LOOPBACK
from tests.support.redis_clients import encode


def ask_redis(node: Node, key: str | None, *command: str) -> str:
    """The reply to one command, as it came. The API key is needed only with TLS."""
    port = re.findall(r"Redis clients on \S+:(\d+)", node.log.read_text())[-1]
    connection = socket.create_connection((LOOPBACK, port), timeout=PATIENCE)
    login = []
    if node.certificates:
        connection = node.certificates.context.wrap_socket(connection, server_hostname=LOOPBACK)
        login = [("AUTH", key)]
    with connection:
        for words in *login, command, ("QUIT",):
            connection.sendall(encode(*words))
        return connection.makefile(newline="").read().removeprefix("+OK\r\n" * len(login)).removesuffix("+OK\r\n")
