"""A node that is busy or full still lets new TLS clients in."""

import os
import socket
import ssl
from contextlib import ExitStack

import pytest

from tests.support.cluster import LOOPBACK, Cluster
from tests.support.expect import PATIENCE, readable
from tests.support.product import under_test

# So few connections are all served by one thread.
SLOTS = 128
BUSY_CLIENTS, NEW_CLIENTS = 50, 70
REQUESTS = 200
REQUEST = b"GET /livez HTTP/1.1\r\nhost: localhost\r\n\r\n"


def read_responses(client, count):
    received = b""
    while received.count(b"HTTP/1.1 200 OK") < count:
        more = client.recv(1_000)
        assert more, received
        received += more


@pytest.fixture
def node(tmp_path):
    options = ["--workers=1", f"--connections-max={SLOTS}"]
    with Cluster(1, under_test().program, tmp_path / "nodes", speaks_tls=True, options=options) as cluster:
        yield cluster.nodes[0]


@pytest.fixture
def connect(node):
    """Gives a connection that has not begun its handshake."""
    with ExitStack() as stack:

        def connect():
            plain = socket.create_connection(node.address.split(":"), PATIENCE)
            tls = node.certificates.context.wrap_socket(plain, server_hostname=LOOPBACK, do_handshake_on_connect=False)
            return stack.enter_context(tls)

        yield connect


def call(client):
    client.sendall(REQUEST)
    read_responses(client, 1)
    return client


def test_new_clients_get_their_handshakes_before_the_busy_ones_are_done(node, connect):
    busy = [call(connect()) for _ in range(BUSY_CLIENTS)]

    # All work reaches a stopped node, so that the speed of this test doesn't decide in which order it is done.
    node.stop()
    os.waitpid(node.process.pid, os.WUNTRACED)
    for client in busy:
        client.sendall(REQUESTS * REQUEST)
    new = [connect() for _ in range(NEW_CLIENTS)]
    for client in new:
        client.setblocking(False)
        with pytest.raises(ssl.SSLWantReadError):
            client.do_handshake()
    node.go_on()

    read_responses(busy[0], REQUESTS * 3 // 4)
    assert len(readable(*new, within=0)) == NEW_CLIENTS


def test_a_full_node_keeps_the_oldest_connection_if_that_has_just_had_its_handshake(connect):
    oldest = connect()
    for _ in range(SLOTS * 3 // 4):
        call(connect())
    oldest.do_handshake()
    for _ in range(SLOTS // 2):
        call(connect())
    call(oldest)
