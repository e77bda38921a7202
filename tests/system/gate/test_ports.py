"""The ports that tests get for their servers."""

import socket

from tests.support.ports import LOOPBACK, free_port


def test_a_free_port_can_be_used_although_a_process_was_forked_while_it_was_tried(monkeypatch):
    inherited = []

    class Inherited(socket.socket):
        def __exit__(self, *details):
            inherited.append(self.dup())
            super().__exit__(*details)

    with monkeypatch.context() as patched:
        patched.setattr(socket, "socket", Inherited)
        port = free_port()
    with socket.create_server((LOOPBACK, port)):
        assert inherited[-1].getsockname() == (LOOPBACK, port)
    for copy in inherited:
        copy.close()
