"""Divides a match among the groups of its pattern, as PostgreSQL does.

    '(\\d+|\\d+\\.\\d+)(.*)' on '1.5kg'      the first part can end at 1 or 3, and the rest can begin at both: it prefers 3

In a series each part in turn takes its longest or shortest text that lets the rest match.  Neighbours without groups and without opposite
preferences count as one part.  A choice takes its first branch that matches.  A repeated group has the text of its last round.
"""

import sys
from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate, islice
from typing import TypeAlias

from dsdb.sql.functions.texts.patterns.automata import Scanner
from dsdb.sql.functions.texts.patterns.classes import folded, tester
from dsdb.sql.functions.texts.patterns.nodes import (
    CAPTURES,
    MIXED,
    PREFERENCE,
    REFERS,
    SHORTER,
    Anchor,
    Chars,
    Choice,
    Group,
    LookAround,
    Node,
    Reference,
    Repeat,
    Series,
    combined,
    series,
)

Spans: TypeAlias = Mapping[int, tuple[int, int]]
"""The start and end of each group that has a text, by its number."""
Split: TypeAlias = Sequence[tuple[Node, Node]]
"""The parts of a series, each with all that follows it."""
_TRIED_CHARS_MAX = 64
"""Largest set whose characters are tried one by one, to learn whether another set has any."""


def parts_of(node: Series | Repeat) -> Split:
    """Return the parts that take their texts in turn."""
    if isinstance(node, Repeat):
        # Only the last round of x{m,n} counts, so it is x{m-1,n-1}x.
        earlier = Repeat(node.body, node.least - 1, None if node.most is None else node.most - 1, node.traits & PREFERENCE)
        return [(earlier, node.body), (node.body, series())]
    parts: list[Node] = []
    plain: list[Node] = []
    traits = 0
    for item in node.items:
        if (traits := combined(traits, item.traits)) & (MIXED | CAPTURES | REFERS):
            parts += [series(*plain), item] if plain else [item]
            plain, traits = [], 0
        else:
            plain.append(item)
    parts += [series(*plain)] if plain else []
    return [(part, series(*parts[at + 1 :])) for at, part in enumerate(parts)]


class Divider:
    """Divides the matches in one text.  splits: a cache for the pattern; letters: as of `Options`."""

    def __init__(self, scanner: Scanner, splits: dict[Node, Split], letters: str) -> None:
        self._scanner, self._splits, self._letters = scanner, splits, letters

    def spans(self, node: Node, begin: int, end: int, known: Spans) -> Spans | None:
        """Add the groups of a node that its automaton matches with a text.  Return None if a back-reference does not match."""
        if not node.traits & (CAPTURES | REFERS):
            return known
        if isinstance(node, Group):
            found = self.spans(node.body, begin, end, known)
            return None if found is None else {**found, node.number: (begin, end)}
        if isinstance(node, Choice):
            for branch in node.items:
                if self._scanner.ends(branch, begin, end)[-1:] == [end] and (found := self.spans(branch, begin, end, known)) is not None:
                    return found
            return None
        if isinstance(node, Reference):
            return known if self._repeats(Repeat(node, 1, 1, REFERS), node, begin, end, known) else None
        assert isinstance(node, Series | Repeat), node
        if isinstance(node, Repeat) and isinstance(node.body, Reference):
            return known if self._repeats(node, node.body, begin, end, known) else None
        if isinstance(node, Repeat) and (not node.least or node.traits & REFERS):
            return self._of_rounds(node, begin, end, known)
        return self._of_parts(self._splits.get(node) or self._splits.setdefault(node, parts_of(node)), 0, begin, end, known)

    def _of_parts(self, parts: Split, number: int, begin: int, end: int, known: Spans) -> Spans | None:
        part, rest = parts[number]
        if number == len(parts) - 1:
            return self.spans(part, begin, end, known)
        middles = self._scanner.ends(part, begin, end)
        if len(middles) > 1:
            starts = set(self._scanner.ends(rest, end, middles[0], is_backward=True))
            middles = [middle for middle in middles if middle in starts]
        for middle in middles if part.traits & SHORTER else reversed(middles):
            found = self.spans(part, begin, middle, known)
            if found is not None and rest.traits & (CAPTURES | REFERS):
                found = self._of_parts(parts, number + 1, middle, end, found)
            if found is not None:
                return found
        return None

    def _of_rounds(self, node: Repeat, begin: int, end: int, known: Spans) -> Spans | None:
        """Search for the rounds of a repetition, depth first."""
        if begin == end and not node.least and node.body.traits & SHORTER:
            return known
        least, failed = max(node.least, 1), set[tuple[int, int]]()
        rounds = [(begin, self._round_ends(node, 1, begin, end))]
        while rounds:
            (start, stops), count = rounds[-1], len(rounds)
            if (stop := next(stops, None)) is None:
                rounds.pop()
            elif stop == end:
                if count >= least and (found := self.spans(node.body, start, end, known)) is not None:
                    return found
            elif (place := (stop, count if node.most else min(count, least))) not in failed and (
                not node.traits & REFERS or self.spans(node.body, start, stop, known) is not None
            ):
                failed.add(place)  # by the time that another way leads here
                rounds.append((stop, self._round_ends(node, count + 1, stop, end)))
        return known if begin == end and not node.least else None

    def _round_ends(self, node: Repeat, count: int, start: int, end: int) -> Iterator[int]:
        """Return the places at which a round may end, the preferred one first.  It is empty only if the least count needs that."""
        may_be_empty = start == end or node.least - count >= end - start
        stops = [stop for stop in self._scanner.ends(node.body, start, end) if stop == end or count != node.most]
        stops = stops[1:] if stops[:1] == [start] and not may_be_empty else stops
        return iter(stops) if node.body.traits & SHORTER else reversed(stops)

    def _repeats(self, node: Repeat, reference: Reference, begin: int, end: int, known: Spans) -> bool:
        """Tell whether a text is that of a group, as often as a quantifier allows."""
        self._scanner.spend(10 + (end - begin) // 10)
        if (span := known.get(reference.number)) is None:
            return False
        once, found = self._scanner.text[slice(*span)], self._scanner.text[begin:end]
        count = len(found) // len(once) if once else node.least
        if count < node.least or (node.most is not None and count > node.most) or len(found) != len(once) * count:
            return False
        return found == once * count or (reference.ignores_case and folded(found, self._letters) == folded(once, self._letters) * count)


# ---- Patterns that need none of this ----


def are_as_in_perl(tree: Node) -> bool:
    """Tell whether backtracking gives a longest match the right groups, as for '^https?://(?:www\\.)?([^/]+)/.*$'.

    It does if it tries the ends of each part from the furthest to the nearest.  So only the last atom of a part may have a choice.
    """
    if not isinstance(tree, Series) or tree.traits & (SHORTER | MIXED | REFERS):
        return False
    parts = [_atoms(part) for part, _ in parts_of(tree)]
    atoms = [atom for part in parts for atom in part]
    if not all(isinstance(atom, Chars | Anchor | LookAround) or _first_set(atom) is not None for atom in atoms):
        return False
    lasts = {length - 1 for length in accumulate(map(len, parts))}
    return all(at in lasts or _is_forced(atoms, at) for at in range(len(atoms)))


def _atoms(node: Node) -> list[Node]:
    if isinstance(node, Series):
        return [atom for item in node.items for atom in _atoms(item)]
    return _atoms(node.body) if isinstance(node, Group) else [node]


def _first_set(atom: Node) -> Chars | None:
    """Return the set with which each round of a repetition begins; None unless its rounds are plain rows of characters."""
    inner = _atoms(atom.body) if isinstance(atom, Repeat) else [atom]
    sets = [each for each in inner if isinstance(each, Chars)]
    return sets[0] if sets and len(sets) == len(inner) else None


def _is_forced(atoms: Sequence[Node], at: int) -> bool:
    """Tell whether the next character always decides whether an atom repeats once more."""
    atom = atoms[at]
    if not isinstance(atom, Repeat) or atom.least == atom.most:
        return True
    for following in islice(atoms, at + 1, None):
        if following == Anchor(is_end=True):
            break
        own, other = _first_set(atom), _first_set(following)
        if own is None or other is None or not (_lacks(own, other) or _lacks(other, own)):
            return False
        if not isinstance(following, Repeat) or following.least:
            break
    return True


def _lacks(chars: Chars, few: Chars) -> bool:
    """Tell whether a set surely has no character of a small one."""
    if few.classes or few.is_negated or sum([last - first + 1 for first, last in few.ranges]) > _TRIED_CHARS_MAX:
        return False
    return not any(tester(chars)(chr(code)) for first, last in few.ranges for code in range(first, min(last, sys.maxunicode) + 1))
