"""The marks of a case, and the languages that it leaves out."""

import inspect


class LeftOut(Exception):
    """The case does not apply to this run, on any machine. It neither passes nor fails."""


def case(function):
    """Makes a test of a function that takes a `Setting`. It shares its cluster with the other cases."""
    if function.__code__.co_flags & (inspect.CO_COROUTINE | inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR):
        raise TypeError(f"{function.__name__} must be a plain function, or its body would never run")
    function.__test__ = True
    return function


def disturbing_case(function):
    """A case that may kill or stop nodes. It has a cluster to itself."""
    function.is_disturbing = True
    return case(function)


def on_cluster(kind):
    """Gives a case a cluster of this subclass of `Cluster`.

    Cases that disturb nothing share one. It has a single node, unless the subclass sets its own size.
    """

    def mark(function):
        function.kind_of_cluster = kind
        return function

    return mark


def not_for(*languages, because):
    """Leaves a case out for clients that can't do it."""

    def mark(function):
        function.left_out = getattr(function, "left_out", {}) | dict.fromkeys(languages, because)
        return function

    return mark


needs_a_lasting_client = not_for("cli", because="each command is a new client")
needs_background_renewals = not_for("php", because="PHP does not renew in the background")
