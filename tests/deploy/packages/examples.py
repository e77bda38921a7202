"""The printed examples, checked as in tests/examples, but with a client that a package manager has installed."""

import sys
from dataclasses import replace
from pathlib import Path

import hosts
import sources
from blocks import examples_of
from tests.support.expect import Unexpected
from tests.deploy.packages.support import check


def of(page, language):
    found = [example for example in examples_of(page) if example.language == language]
    check(found, f"{page} has examples in {language}")
    return found


def run(examples, release, app, **changes):
    """Runs them in the folder `app`. The changes are to the fields of `sources.Program`."""
    for example in examples:
        try:
            hosts.check(example, release.program, lambda local: replace(sources.write(local, app), **changes))
        except Unexpected as error:
            raise Unexpected(f"{example}: {error}") from None
