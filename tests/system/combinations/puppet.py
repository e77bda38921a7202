"""The test's end of the connection to a process of the job. The other end is command.py."""

from contextlib import suppress

from tests.support.expect import readable

# The limit of every wait. Only a fault reaches it.
PATIENCE_S = 60


class Gone(Exception):
    """The process has ended before it could respond."""


class Puppet:
    def __init__(self, listener, stack):
        self.connection = stack.enter_context(listener.accept()[0])
        self.connection.settimeout(PATIENCE_S)
        self.lines = stack.enter_context(self.connection.makefile())
        fence, self.lock_name = self.response().split()
        self.fence = int(fence)

    def ask(self, order):
        with suppress(ConnectionError):
            self.connection.sendall(f"{order}\n".encode())
        return self.response()

    def tell(self, order):
        """Gives an order that may end the process."""
        with suppress(Gone):
            self.ask(order)

    def response(self):
        with suppress(ConnectionError):
            if line := self.lines.readline():
                return line.strip()
        raise Gone

    def signals(self):
        return self.ask("signals").split()

    def is_alive(self):
        try:
            self.signals()
        except Gone:
            return False
        return True

    def ends_within(self, seconds):
        return bool(readable(self.connection, within=seconds))
