"""The figures of the libraries, and their tables in Markdown."""

from dataclasses import dataclass, field
from enum import Enum
from statistics import median

from tests.bench.libraries.languages import Language


class Row(Enum):
    """In the order of their turns, in which each client is next to its control."""

    PLAIN = "Lockstead"
    CONTROL = "the control"
    TLS = "Lockstead with TLS"
    CONTROL_TLS = "the control with TLS"
    ZOOKEEPER = "ZooKeeper"
    REDIS = "Redis"
    REDIS_PORT = "Lockstead's Redis port"


@dataclass
class Figures:
    """All measurements of a row. The first two lists have one for each round."""

    cpu_us: list[float] = field(default_factory=list)
    wall_ms: list[float] = field(default_factory=list)
    hand_over_ms: list[float] = field(default_factory=list)
    holding_percent: list[float] = field(default_factory=list)


type Results = dict[Language, dict[Row, Figures]]
DASH = "–"  # noqa: RUF001


def libraries(results: Results, locks: int) -> str:
    """A cell of Lockstead's rows has the figure without TLS, and then the one with TLS."""
    lines = head("library", "ratio to ZooKeeper", locks)
    for language, rows in results.items():
        groups = {"**Lockstead** / with TLS": [rows[Row.PLAIN], rows[Row.TLS]]}
        if zookeeper := rows.get(Row.ZOOKEEPER):
            groups[f"{language.zookeeper_library} on ZooKeeper"] = [zookeeper]
        groups[f"{language.redis_library} on Redis"] = [rows[Row.REDIS]]
        groups[f"{language.redis_library} on Lockstead"] = [rows[Row.REDIS_PORT]]
        for index, (library, group) in enumerate(groups.items()):
            cpu, *others = cells(group, " / ")
            ratios = " / ".join(cpu_ratio(each, zookeeper) for each in group) if zookeeper else DASH
            lines.append(line("" if index else language.title, library, cpu, ratios, *others))
    return "\n".join(lines)


def changes(results: Results, locks: int) -> str:
    """A cell has the figure of the control, and then that of this checkout."""
    lines = head("control → this checkout", "ratio to the control", locks)
    for language, rows in results.items():
        for title, transport, control, ours in (
            (language.title, "without TLS", rows[Row.CONTROL], rows[Row.PLAIN]),
            ("", "with TLS", rows[Row.CONTROL_TLS], rows[Row.TLS]),
        ):
            cpu, *others = cells([control, ours], " → ")
            lines.append(line(title, transport, cpu, cpu_ratio(ours, control), *others))
    return "\n".join(lines)


def head(subject: str, ratio: str, locks: int) -> list[str]:
    holding = f"holding {locks:,} locks, % of a core"
    titles = "CPU time for a lock, µs", ratio, "wall time for a lock, ms", "hand-over, ms", holding
    return [line("", subject, *titles), "|---|---|" + "--:|" * len(titles)]


def line(*texts: str) -> str:
    return "|" + "".join(f" {text} |" if text else " |" for text in texts)


def cells(group: list[Figures], separator: str) -> list[str]:
    """A cell for each kind of figure, with the medians of the group's rows."""
    columns = zip(*(vars(figures).values() for figures in group), strict=True)
    return [separator.join(number(median(each)) for each in column) if all(column) else DASH for column in columns]


def cpu_ratio(figures: Figures, base: Figures) -> str:
    """The median of the rounds' ratios, because the machine's speed changes between rounds."""
    return f"{median(ours / theirs for ours, theirs in zip(figures.cpu_us, base.cpu_us, strict=True)):.2f}"


def number(value: float) -> str:
    """With two significant digits."""
    rounded = float(f"{value:.2g}")
    decimals = 0 if rounded >= 10 else 1 if rounded >= 1 else 2
    return f"{rounded:,.{decimals}f}"
