"""A seeded covering array: few rows that together have every pair of values.

A draft is an unfinished row, with a set of values for each factor. A demand is a set of conditions that one row must
meet: a pair, and what its factors need. Each row takes on as many open demands as fit together.
"""

import random
from itertools import combinations, product

from tests.system.combinations.factors import ALL_NEED, FACTORS, GROUPS, IMPOSSIBLE, NEEDS, REFUSED, among, meets


def running_rows(seed):
    """Rows that exec accepts. They have every pair that can run, unmasked."""
    chance, rows = random.Random(seed), []
    unmet = [demand for values in tuples(GROUPS) for demand in demands_of(values)]
    while unmet:
        chance.shuffle(unmet)
        draft = blank()
        for demand in unmet:
            draft = narrow(draft, demand) or draft
        rows.append(finish(draft, {factor: chance.sample(values, len(values)) for factor, values in FACTORS.items()}))
        assert meets(rows[-1], unmet[0]), f"no row can meet {unmet[0]}"
        unmet = [demand for demand in unmet if not meets(rows[-1], demand)]
    assert not any(meets(row, pair) for row in rows for pair in REFUSED + IMPOSSIBLE)
    return rows


def refused_rows(running):
    """Rows for each pair that no running row has. They are plain otherwise, so that no other refusal hides this one."""
    covered = {pair for row in running for pair in combinations(row.items(), 2)}
    rows = []
    for pair in tuples():
        conditions = [among(*value) for value in pair]
        if pair in covered or not (draft := narrow(blank(), conditions, IMPOSSIBLE)):
            continue
        assert not narrow(blank(), conditions), f"{pair} can run, but is in no row"
        if (row := finish(draft, FACTORS, IMPOSSIBLE)) not in rows:
            rows.append(row)
    return rows


def tuples(groups=()):
    for group in [*combinations(FACTORS, 2), *groups]:
        yield from product(*([(factor, value) for value in FACTORS[factor]] for factor in group))


def demands_of(values):
    """If the factors' needs contradict each other, each factor gets a demand in which its own needs win."""
    conditions, demands = [among(*value) for value in values], []
    if not (start := narrow(blank(), conditions)):
        return []
    needs = [NEEDS[factor] for factor, value in values if value and factor in NEEDS]
    for first in needs or [[]]:
        draft, demand = start, set(conditions)
        for need in [*ALL_NEED, *first, *(need for others in needs for need in others)]:
            if narrowed := narrow(draft, [need]):
                draft = narrowed
                demand.add(need)
        if demand not in demands:
            demands.append(demand)
    return demands


def blank():
    return {factor: frozenset(values) for factor, values in FACTORS.items()}


def narrow(draft, conditions, excluded=REFUSED + IMPOSSIBLE):
    """The draft with these conditions and all that follows from them, or None if they don't fit."""
    if any(draft[factor].isdisjoint(values) for factor, values in conditions):
        return None
    draft, pending = draft.copy(), list(conditions)
    while pending:
        factor, values = pending.pop()
        if draft[factor] <= values:
            continue
        draft[factor] &= values
        if not draft[factor]:
            return None
        for pair in excluded:
            for (one, its_values), (other, banned) in pair, pair[::-1]:
                if one == factor and draft[one] <= its_values:
                    pending.append((other, draft[other] - banned))
    return draft


def finish(draft, preferences, excluded=REFUSED + IMPOSSIBLE):
    """The row that has, for each factor, the first value that fits."""
    for factor, values in preferences.items():
        draft = next(filter(None, (narrow(draft, [among(factor, value)], excluded) for value in values)))
    return {factor: value for factor, (value,) in draft.items()}
