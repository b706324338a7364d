"""The tree of a regular expression.  Nodes are equal only to themselves, so they are cheap keys of caches.

A node's *traits* tell how PostgreSQL divides a match among the parts of a pattern (its manual, "Regular Expression Matching Rules").  The
first part that prefers a long or a short match decides for the whole.
"""

from functools import reduce
from typing import TypeAlias

import msgspec

LONGER, SHORTER, MIXED, CAPTURES, REFERS = 1, 2, 4, 8, 16
"""The traits: a node prefers its longest or its shortest match, has parts of both kinds, has groups, or has back-references."""
PREFERENCE = LONGER | SHORTER


class Chars(msgspec.Struct, frozen=True):
    """One character of a set.  ranges: first and last code points; classes: names, each with whether it is the complement.

    letters: as of `Options`.  Equal sets are equal nodes.
    """

    ranges: tuple[tuple[int, int], ...] = ()
    classes: tuple[tuple[str, bool], ...] = ()
    is_negated: bool = False
    letters: str = ""
    traits: int = 0


class Anchor(msgspec.Struct, frozen=True):
    """The start or the end of the text, or of any line."""

    is_end: bool
    is_of_line: bool = False
    traits: int = 0


class LookAround(msgspec.Struct, frozen=True, eq=False):
    """A place at which a match of `body` begins or ends, or none does."""

    body: "Node"
    is_behind: bool
    is_negated: bool
    traits: int = 0


class Reference(msgspec.Struct, frozen=True, eq=False):
    """The text of an earlier group."""

    number: int
    ignores_case: bool
    traits: int = REFERS


class Group(msgspec.Struct, frozen=True, eq=False):
    """Parentheses that capture."""

    body: "Node"
    number: int
    traits: int


class Repeat(msgspec.Struct, frozen=True, eq=False):
    """An atom with a quantifier.  most: None for no limit."""

    body: "Node"
    least: int
    most: int | None
    traits: int


class Series(msgspec.Struct, frozen=True, eq=False):
    """Nodes that match one after another."""

    items: "tuple[Node, ...]"
    traits: int


class Choice(msgspec.Struct, frozen=True, eq=False):
    """Branches of which one matches."""

    items: "tuple[Node, ...]"
    traits: int


Node: TypeAlias = Chars | Anchor | LookAround | Reference | Group | Repeat | Series | Choice
ANY_CHAR = Chars(is_negated=True)
ANY_TEXT = Repeat(ANY_CHAR, 0, None, LONGER)


def combined(first: int, second: int) -> int:
    """Return the traits of two parts together."""
    both = first | second
    return both & ~PREFERENCE | (MIXED if both & PREFERENCE == PREFERENCE else 0) | (first & PREFERENCE or second & PREFERENCE)


def series(*items: Node) -> Series:
    """Return nodes in a row."""
    return Series(items, reduce(combined, [item.traits for item in items], 0))


def choice(*branches: Node) -> Node:
    """Return the choice among branches, which prefers the longest match, or the only branch."""
    return branches[0] if len(branches) == 1 else Choice(branches, reduce(combined, [each.traits for each in branches], LONGER))


def is_optional(node: Node) -> bool:
    """Tell whether a node may match without any character."""
    if isinstance(node, Series | Choice):
        return (all if isinstance(node, Series) else any)(map(is_optional, node.items))
    if isinstance(node, Group | Repeat):
        return (isinstance(node, Repeat) and not node.least) or is_optional(node.body)
    return not isinstance(node, Chars)
