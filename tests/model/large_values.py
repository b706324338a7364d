"""Large values, which a range stores apart from the rows that refer to them (rule 67).  Compare `dsdb/store/state/value_references.py`.

Each row refers to one of two large values of its key, so a later row often shares the value of an earlier one.
"""

from collections.abc import Iterable
from typing import Any

from tests.model.state import NOTHING, RangeState


def references(rows: Iterable[tuple[str, Any]]) -> set[tuple]:
    return {(key, value[-1] % 2) for key, value in rows if value not in (None, NOTHING)}


def of_intents(state: RangeState) -> set[tuple]:
    intents = [*state.intents.items(), *[row for block in state.blocks.values() for row in block.rows.items()]]
    return references([(k, intent.value) for k, intent in intents] + [(k, intent.kept[1]) for k, intent in intents if intent.kept])


def of_versions(state: RangeState, threshold: int) -> set[tuple]:
    """Return the values that reads at or above a threshold can see."""
    rows = []
    for key, versions in state.versions.items():
        for ts, value, _ in reversed(versions):
            rows.append((key, value))
            if ts <= threshold:
                break
    return references(rows)


def new(state: RangeState, rows: dict[str, Any]) -> set[tuple]:
    """Return the values that the command of a write must carry."""
    ever_written = "values_checked" in state.off and references([(key, value) for key, _, value, _ in state.world.applied])
    return references([row for row in rows.items() if row[0] in state.keys]) - (ever_written or state.large)


def unused(state: RangeState, threshold: int) -> set[tuple]:
    """Return the values that a garbage collection removes."""
    if not state.large:
        return set()
    used = of_versions(state, state.world.issued if "values_of_old_versions" in state.off else threshold)
    if "values_of_intents" not in state.off:
        used |= of_intents(state)
    return {value for value in state.large - used if value[0] in state.keys}


def check(state: RangeState) -> None:
    if not of_intents(state) | of_versions(state, state.threshold) <= state.large:
        state.world.problem = "value"
