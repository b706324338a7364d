"""Proves for a pattern that RE2, which tries its ways in Perl's order, finds PostgreSQL's match and groups in every text.

    '^http://(?:www\\.)?([a-z.]+)/.*'     yes: the first way to match takes 'www.' whenever any can, and ends last
    '(a|ab)(c|bcd)?'                     no: in 'abc', Perl stops after 'a'

PostgreSQL gives each part of a series the longest text, or the shortest, that lets the rest match (`groups`).  The whole pattern is such a
part too, with any text as its rest.  So one question suffices: does the first way through a part and its rest always leave the part at the
place that the part prefers?

The proof runs the automaton of the two on all texts at once, as RE2 does on one: its state is a list of threads in Perl's order [Cox,
"Regular Expression Matching: the Virtual Machine Approach", 2009].  Each thread also notes when it left the part, and the best such time
among all ways to its place.  Only the order of these times counts, so the states are finite.

Invariants:
- The answer is no wherever the proof is too large, or lacks a rule.
"""

import itertools
from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import NamedTuple, TypeAlias

from dsdb.sql.functions.texts.patterns.classes import tester
from dsdb.sql.functions.texts.patterns.groups import parts_of
from dsdb.sql.functions.texts.patterns.nodes import (
    ANY_TEXT,
    CAPTURES,
    SHORTER,
    Anchor,
    Chars,
    Choice,
    Group,
    Node,
    Repeat,
    Series,
    is_optional,
)
from dsdb.sql.text.pattern_letters import ASCII

PLACES_MAX = 400
"""Size of an automaton."""
STEPS_MAX = 100_000
"""Work of one proof, which then has taken some 50 ms."""
_MIXED_SETS_MAX = 5
"""Sets that have some characters beyond ASCII, but not all.  The proof assumes a character for each choice among them."""
_INSIDE = -1
"""The time of a thread that has not left the part."""


class _UnprovenError(Exception):
    """The proof is too large, or lacks a rule."""


class _Place(NamedTuple):
    """A place in an automaton.  test: what a way must meet there.  following: the next places, in Perl's order."""

    test: Chars | Anchor | None
    following: list[int]


_Threads: TypeAlias = tuple[tuple[int, int, int], ...]
"""For each thread: its place, the time at which it left the part, and the best such time of all ways to that place."""


@lru_cache(maxsize=256)
def finds_same_match(tree: Node) -> bool:
    """Tell whether RE2 finds the start and the end that PostgreSQL does."""
    return _Proof(tree).holds(tree, ANY_TEXT)


@lru_cache(maxsize=256)
def finds_same_groups(tree: Node) -> bool:
    """Tell whether RE2 also divides that match among the groups as PostgreSQL does."""
    return finds_same_match(tree) and _divides_alike(tree, _Proof(tree))


def _divides_alike(node: Node, proof: "_Proof") -> bool:
    if not node.traits & CAPTURES:
        return True
    if isinstance(node, Series):
        parts = [(part, rest) for part, rest in parts_of(node) if (part.traits | rest.traits) & CAPTURES]
        return all(_divides_alike(part, proof) and proof.holds(part, rest) for part, rest in parts)
    if isinstance(node, Choice):
        return all(_divides_alike(branch, proof) for branch in node.items)
    # The two differ in the rounds of a repeated group, and in the groups that earlier rounds have set.
    return (isinstance(node, Group) or (isinstance(node, Repeat) and node.most == 1)) and _divides_alike(node.body, proof)


class _Proof:
    """Answers the question for the parts of one pattern."""

    def __init__(self, tree: Node) -> None:
        self._has_anchors = _has_anchors(tree)
        self._steps = 0
        self._places: list[_Place] = []
        """Of the present automaton.  A match ends at the first."""
        self._border = 0
        """The place between the part and its rest."""
        self._later = 1
        """1 if the part prefers to end late, else -1."""

    def holds(self, part: Node, rest: Node) -> bool:
        """Tell whether the first way in which a part and its rest match a whole text leaves the part at its preferred place."""
        self._places, self._later = [_Place(None, [])], -1 if part.traits & SHORTER else 1
        try:
            self._border = self._add(None, [self._build(rest, 0)])
            return self._search(self._build(part, self._border))
        except _UnprovenError, RecursionError:
            return False

    def _add(self, test: Chars | Anchor | None, following: list[int]) -> int:
        if len(self._places) >= PLACES_MAX:
            raise _UnprovenError
        self._places.append(_Place(test, following))
        return len(self._places) - 1

    def _build(self, node: Node, after: int) -> int:
        """Add the places of a node, and return its first."""
        match node:
            case Chars() | Anchor(is_of_line=False):
                return self._add(node, [after])
            case Group():
                return self._build(node.body, after)
            case Series():
                for item in reversed(node.items):
                    after = self._build(item, after)
                return after
            case Choice():
                return self._add(None, [self._build(branch, after) for branch in node.items])
            case Repeat() if not is_optional(node.body):  # the libraries have their own rules for empty rounds
                return self._build_repeat(node, after)
        raise _UnprovenError

    def _build_repeat(self, node: Repeat, after: int) -> int:
        first, step = after, -1 if node.traits & SHORTER else 1
        if node.most is None:
            first = self._add(None, following := [])
            following += [self._build(node.body, first), after][::step]
        for _ in range(node.least, node.most or 0):
            first = self._add(None, [self._build(node.body, first), after][::step])
        for _ in range(node.least):
            first = self._build(node.body, first)
        return first

    def _search(self, first: int) -> bool:
        """Visit all states.  The text may begin and end with the whole text, or within it."""
        edges = (False, True) if self._has_anchors else (False,)
        kinds = _kinds_of_characters([place.test for place in self._places if isinstance(place.test, Chars)])
        pending: list[tuple[_Threads, bool]] = [(((first, _INSIDE, _INSIDE),), is_start) for is_start in edges]
        seen = set(pending)
        for threads, is_start in pending:
            closed = [self._closed(threads, is_start=is_start, is_end=is_end) for is_end in edges]
            if any(place == 0 and own != best for each in closed for place, own, best in each):
                return False
            waiting = [(self._places[place], own, best) for place, own, best in closed[0]]
            for sets in kinds:
                self._steps += len(waiting)
                state = _renumbered([(place.following[0], own, best) for place, own, best in waiting if place.test in sets]), False
                if state not in seen:
                    seen.add(state)
                    pending.append(state)
        return True

    def _closed(self, threads: _Threads, *, is_start: bool, is_end: bool) -> _Threads:
        """Move threads on until each needs a character, or has matched.  Of those that meet, the first stays."""
        now = max([time for thread in threads for time in thread[1:]], default=0) + 1
        found: dict[int, tuple[int, int]] = {}
        pending = list(reversed(threads))
        while pending:
            self._steps += 1
            if self._steps > STEPS_MAX:
                raise _UnprovenError
            place, own, best = pending.pop()
            own, best = (now, now) if place == self._border else (own, best)
            if place in found and best * self._later <= found[place][1] * self._later:
                continue
            found[place] = found.get(place, (own,))[0], best
            test, following = self._places[place]
            if test is None or (isinstance(test, Anchor) and (is_end if test.is_end else is_start)):
                pending += [(each, *found[place]) for each in reversed(following)]
        return tuple([(place, *times) for place, times in found.items() if place == 0 or isinstance(self._places[place].test, Chars)])


def _renumbered(threads: Sequence[tuple[int, int, int]]) -> _Threads:
    times = sorted({time for thread in threads for time in thread[1:]} - {_INSIDE})
    numbers = {_INSIDE: _INSIDE, **{time: number for number, time in enumerate(times)}}
    return tuple([(place, numbers[own], numbers[best]) for place, own, best in threads])


def _has_anchors(node: Node) -> bool:
    if isinstance(node, Series | Choice):
        return any(map(_has_anchors, node.items))
    return _has_anchors(node.body) if isinstance(node, Group | Repeat) else isinstance(node, Anchor)


def _kinds_of_characters(sets: Sequence[Chars]) -> list[frozenset[Chars]]:
    """Return, for each character, the sets that have it.  The list may have further entries, but no duplicates."""
    members = {each: _ascii_members(each) for each in sets}
    kinds = [frozenset([each for each, codes in members.items() if code in codes]) for code in range(1, 128)]
    return list(dict.fromkeys([*kinds, *_kinds_beyond_ascii(list(members))]))


@lru_cache(maxsize=1_024)
def _ascii_members(chars: Chars) -> frozenset[int]:
    return frozenset([code for code in range(1, 128) if tester(chars)(chr(code))])


def _kinds_beyond_ascii(sets: Sequence[Chars]) -> Iterator[frozenset[Chars]]:
    mixed = [each for each in sets if (each.classes and each.letters != ASCII) or any(last > 127 for _, last in each.ranges)]
    if len(mixed) > _MIXED_SETS_MAX:
        raise _UnprovenError
    whole = [each for each in sets if each not in mixed and tester(each)(chr(128))]
    for count in range(len(mixed) + 1):
        yield from (frozenset([*whole, *chosen]) for chosen in itertools.combinations(mixed, count))
