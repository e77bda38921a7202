"""The commands that the manual prints, for tests that follow it as a user would."""

import re
import textwrap

from tests.support.examples.blocks import BLOCK
from tests.support.expect import require
from tests.support.product import Product, under_test


def section(page: str, heading: str, product: Product | None = None) -> str:
    text = ((product or under_test()).tree / "docs" / page).read_text()
    return text.partition(f"# {heading}\n")[2].partition("\n##")[0]


def printed(page: str, heading: str, index: int = 0, product: Product | None = None) -> str:
    """A shell block under a heading of the manual."""
    blocks = [block[3] for block in BLOCK.finditer(section(page, heading, product)) if block[2] == "sh"]
    require(index < len(blocks), f"{page} lacks a shell block under '{heading}'")
    return textwrap.dedent(blocks[index])


def mentioned(page: str, heading: str, start: str) -> str:
    """The first command with this start under a heading, in the text or after a prompt."""
    command = re.search(rf"(?:`|\$ )({re.escape(start)}[^`\n]*)", section(page, heading))
    require(command, f"{page} lacks `{start}` under '{heading}'")
    return command[1]
