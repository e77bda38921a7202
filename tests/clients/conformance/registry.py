"""The list of the cases that share one cluster, and the languages that a case leaves out."""

CASES = []


class LeftOut(Exception):
    """The case does not apply to this run. It neither passes nor fails."""


def case(function):
    CASES.append(function)
    return function


def not_for(*languages, because):
    """Leaves a case out for clients that can't do it."""

    def mark(function):
        function.left_out = getattr(function, "left_out", {}) | dict.fromkeys(languages, because)
        return function

    return mark


needs_a_lasting_client = not_for("cli", because="each command is a new client")
needs_background_renewals = not_for("php", "php-sockets", because="PHP does not renew in the background")
