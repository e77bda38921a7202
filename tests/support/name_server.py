"""A DNS server for the hosts or containers in a sandbox."""

import socket
import socketserver
import threading


class NameServer(socketserver.UDPServer):
    """In a `with` block it answers questions for IPv4 addresses, or drops all questions while it `is_down`."""

    def __init__(self, address: str) -> None:
        super().__init__((address, 53), socketserver.BaseRequestHandler)
        self.addresses: dict[str, str] = {}
        self.is_down = False

    def __enter__(self):
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_) -> None:
        self.shutdown()
        self.server_close()

    def finish_request(self, request, client_address) -> None:
        query, _ = request
        if not self.is_down:
            self.socket.sendto(self.answer(query), client_address)

    def answer(self, query: bytes) -> bytes:
        """The format is in RFC 1035, section 4.1."""
        labels, at = [], 12
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode())
            at += 1 + length
        address, wants_ipv4 = self.addresses.get(".".join(labels)), query[at + 1 : at + 3] == b"\0\1"
        record = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(address) if address and wants_ipv4 else b""
        header = query[:2] + bytes([0x81, 0x80 if address else 0x83, 0, 1, 0, bool(record), 0, 0, 0, 0])
        return header + query[12 : at + 5] + record
