"""A Redis connection that keeps the type of each reply, in RESP2 and RESP3."""

import socket
from dataclasses import dataclass


@dataclass(frozen=True)
class Error:
    text: str

    @property
    def code(self):
        return self.text.partition(" ")[0]


@dataclass(frozen=True)
class Other:
    """A reply that Python has no type for, such as a null or a push. `kind` is its first character on the wire."""

    kind: str
    value: object = None


def as_bytes(word):
    return word if isinstance(word, bytes) else str(word).encode()


class Connection:
    """A status is a `str`, a bulk string is `bytes`, an array is a `list`, and a map is a `dict`."""

    def __init__(self, port, timeout=30):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.replies = self.socket.makefile("rb")

    def ask(self, *words):
        return self.pipeline([words])[0]

    def pipeline(self, commands):
        self.send(commands)
        return [self.read() for _ in commands]

    def send(self, commands):
        """Sends all commands in one write."""
        parts = []
        for words in commands:
            parts.append(b"*%d\r\n" % len(words))
            parts += [b"$%d\r\n%s\r\n" % (len(word), word) for word in map(as_bytes, words)]
        self.socket.sendall(b"".join(parts))

    def read(self):
        line = self.replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the server has closed the connection")
        kind, text = chr(line[0]), line[1:-2].decode(errors="backslashreplace")
        match kind:
            case "$" | "*" if text == "-1":
                return Other(kind)
            case "+":
                return text
            case "-":
                return Error(text)
            case ":":
                return int(text)
            case "$" | "=":
                data = self.replies.read(int(text) + 2)[:-2]
                return data if kind == "$" else Other(kind, data)
            case "*":
                return [self.read() for _ in range(int(text))]
            case "%":
                return {self.read(): self.read() for _ in range(int(text))}
            case ">" | "~":
                return Other(kind, [self.read() for _ in range(int(text))])
        return Other(kind, text or None)

    def close(self):
        self.replies.close()
        self.socket.close()
