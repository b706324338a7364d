"""What an inverted index asks of an operator class: the entries of a value, and the entries that a condition needs.

    tags = '{red,green}'                      entries     red, green
    WHERE tags && '{red,blue}'                need        any_of([red, blue])

Invariants:
- A value that satisfies a condition has entries that satisfy its need.  The reverse may be false, so each row is tested again.
- Entries are stored, so a class never changes those of a value.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple, TypeAlias

from dsdb.sql.types.sql_type import SqlType

_TERMS_MAX = 100
"""Longer queries scan the table, because their needs could nest too deeply."""


class Between(NamedTuple):
    """Needs any entry from `low` up to `high`, exclusive; None: up to the last one."""

    low: bytes
    high: bytes | None


class AtLeast(NamedTuple):
    """Needs so many of some parts."""

    least: int
    parts: "tuple[Need, ...]"


Need: TypeAlias = bytes | Between | AtLeast
"""A condition on the entries of a row.  Bytes need that entry."""
EVERYTHING = AtLeast(0, ())
"""The need of a condition that entries cannot narrow.  The table is scanned then."""
NOTHING = AtLeast(1, ())
"""The need of a condition that no value satisfies."""


def at_least(least: int, parts: Iterable[Need]) -> Need:
    """Return the need for so many of some parts, in its simplest form."""
    given = [part for part in parts if part != NOTHING]
    kept = [part for part in given if part != EVERYTHING]
    least -= len(given) - len(kept)
    if not 0 < least <= len(kept):
        return EVERYTHING if least <= 0 else NOTHING
    return kept[0] if len(kept) == 1 else AtLeast(least, tuple(kept))


def all_of(parts: Iterable[Need]) -> Need:
    """Return the need for all of some parts."""
    distinct = dict.fromkeys(parts)
    return at_least(len(distinct), distinct)


def any_of(parts: Iterable[Need]) -> Need:
    """Return the need for one of some parts."""
    return at_least(1, dict.fromkeys(parts))


def need_of_terms(terms: Sequence[object], of_operand: Callable[[Any], Need]) -> Need:
    """Return the need of a condition whose operators `!`, `&` and `|` follow their operands."""
    if len(terms) > _TERMS_MAX:
        return EVERYTHING
    stack: list[Need] = []
    for term in terms:
        if not isinstance(term, str):
            stack.append(of_operand(term))
        elif term == "!":
            stack[-1] = EVERYTHING
        else:
            stack[-2:] = [(all_of if term == "&" else any_of)(stack[-2:])]
    return stack[0]


def starting_with(prefix: bytes) -> Need:
    """Return the need for any entry that begins with some bytes."""
    kept = prefix.rstrip(b"\xff")
    return Between(prefix, kept[:-1] + bytes([kept[-1] + 1]) if kept else None)


Search: TypeAlias = Callable[..., Need]
"""Takes the other arguments of an operator, none of them NULL, and returns what the indexed value needs."""


class InvertedClass(NamedTuple):
    """An operator class for one type."""

    entries: Callable[[Any], Iterable[bytes]]
    """Gives the entries of a value that is not NULL, of any length, in any order, perhaps repeated."""
    searches: Mapping[tuple[str, int], Search]
    """By the name of an overload or a comparison, and the place of the indexed value among its arguments."""


INVERTED_CLASSES: dict[str, Callable[[SqlType], InvertedClass]] = {}
"""Makes the class of a name for a type.  Importing `classes` fills it; the rows of pg_opclass are in `options.operator_classes`."""
