"""Runs the parts of a regular expression over a text, forwards or backwards, and tells all places at which their matches end.

Thompson's construction gives each part an automaton.  A scan keeps the set of states that it can be in, and caches the steps between such
sets (Cox, "Regular Expression Matching Can Be Simple And Fast").  A set of characters is one edge, however many it has.

Invariants:
- A scan never backtracks.  A back-reference counts as any text, so `groups` must check it.
- States, cache and work have limits.  Beyond them it raises an error, and never misses a match.
"""

from collections.abc import Callable, Collection, Iterable
from typing import assert_never

import trio

from dsdb.sql.errors import ProgramLimitError
from dsdb.sql.functions.texts.patterns.classes import tester
from dsdb.sql.functions.texts.patterns.nodes import ANY_TEXT, Anchor, Chars, Choice, Group, LookAround, Node, Reference, Repeat, Series
from dsdb.sql.functions.texts.patterns.syntax import too_complex

STATES_MAX = 200_000
"""States of all automata of a pattern."""
CACHED_MAX = 200_000
"""Size of a pattern's cache, in numbers of states: a few MB."""
STEPS_MAX = 20_000_000
"""Work for one text, in steps of about 0.1 µs."""
STEPS_ON_LOOP_MAX = 1_000_000
"""The same on the event loop, where all sessions of the node wait for it."""
STEPS_PER_CHAR = 30
"""Further work for each character, so that no text fails just by its length."""
_CALL_STEPS = 10
_ENTRY_SIZE = 12
_FINAL = 0


def too_costly(resource: str) -> ProgramLimitError:
    """Return the error for a search that exceeds a limit."""
    return ProgramLimitError(
        f"the regular expression needs too much {resource} for this text",
        hint="Avoid a quantifier around another one, large counts, and groups whose text you do not need.",
    )


class _Set:
    """The states that a scan can be in.  checks: the constraints that it must test at its place before it goes on."""

    __slots__ = ("checks", "is_final", "moves", "states")

    def __init__(self, states: tuple[int, ...], checks: tuple[Anchor | LookAround, ...]) -> None:
        self.states, self.checks = states, checks
        self.is_final = states[:1] == (_FINAL,)
        self.moves: dict[object, _Set] = {}
        """The next set by the character, or by the results of the checks."""


class _Automaton:
    """Of one node, in one direction."""

    def __init__(self, node: Node, is_backward: bool, room: int) -> None:
        self._is_backward, self._room = is_backward, room
        self.labels: list[Callable[[str], object] | Anchor | LookAround | None] = [None]
        """By state: the test of a character, or the constraint, that leads to its target.  None: its targets need nothing."""
        self._targets: list[tuple[int, ...]] = [()]
        self._entry = self._build(node, _FINAL)
        self._sets: dict[object, _Set] = {}
        self.first: _Set | None = None

    def _state(self, label: Callable[[str], object] | Anchor | LookAround | None, *targets: int) -> int:
        if len(self.labels) >= self._room:
            raise too_complex()
        self.labels.append(label)
        self._targets.append(targets)
        return len(self.labels) - 1

    def _build(self, node: Node, after: int) -> int:
        """Add the states of a node that is followed by a state, and return its first one."""
        match node:
            case Chars():
                return self._state(tester(node), after)
            case Anchor() | LookAround():
                return self._state(node, after)
            case Reference():
                return self._build(ANY_TEXT, after)
            case Group():
                return self._build(node.body, after)
            case Series():
                for item in node.items if self._is_backward else reversed(node.items):
                    after = self._build(item, after)
                return after if node.items else self._state(None, after)
            case Choice():
                return self._state(None, *[self._build(item, after) for item in node.items])
            case Repeat():
                return self._repeat(node, after)
            case _:
                assert_never(node)

    def _repeat(self, node: Repeat, after: int) -> int:
        entry, required = self._state(None, after), node.least
        if node.most is None:
            body = self._build(node.body, entry)
            self._targets[entry] = (body, after)
            entry, required = (body, required - 1) if required else (entry, 0)
        for _ in range((node.most or node.least) - node.least):
            entry = self._state(None, self._build(node.body, entry), after)
        for _ in range(required):
            entry = self._build(node.body, entry)
        return entry

    def start(self) -> tuple[_Set, int]:
        """Return the first set, and the work that this took."""
        found = self._set([self._entry], None)
        self.first = found[0]
        return found

    def move(self, present: _Set, key: str | tuple[bool, ...]) -> tuple[_Set, int]:
        """Return the set after a character or after the results of the checks, and the work that this took."""
        if isinstance(key, str):
            passed = {label for label in {self.labels[state] for state in present.states} if callable(label) and label(key)}
            found = self._set([self._targets[state][0] for state in present.states if self.labels[state] in passed], None)
        else:
            found = self._set(present.states, [check for check, holds in zip(present.checks, key) if holds])
        present.moves[key] = found[0]
        return found[0], found[1] + len(present.states)

    def _set(self, states: Iterable[int], holding: Collection[Anchor | LookAround] | None) -> tuple[_Set, int]:
        """Follow the edges that take no character.  holding: the constraints that hold; None if they are not tested yet."""
        reached = self._reached(states, holding or ())
        labels, checks = self.labels, dict[Anchor | LookAround, None]()
        if holding is None and any(isinstance(labels[state], Anchor | LookAround) for state in reached):
            beyond = [labels[state] for state in sorted(self._reached(reached, None))]
            checks = {label: None for label in beyond if isinstance(label, Anchor | LookAround)}
        kept = tuple(sorted([state for state in reached if state == _FINAL or callable(labels[state]) or (checks and labels[state])]))
        return self._sets.setdefault(kept, _Set(kept, tuple(checks))), _ENTRY_SIZE + len(reached)

    def _reached(self, states: Iterable[int], holding: Collection[Anchor | LookAround] | None) -> set[int]:
        """Return the states that some lead to without a character.  holding: the constraints that hold; None for all."""
        found, rest = set[int](), list(states)
        while rest:
            if (state := rest.pop()) not in found:
                found.add(state)
                label = self.labels[state]
                if label is None or (not callable(label) and (holding is None or label in holding)):
                    rest += self._targets[state]
        return found

    def forget(self) -> None:
        """Empty the cache.  Scans that are running go on."""
        old, self._sets, self.first = self._sets, {}, None
        for each in list(old.values()):
            each.moves.clear()


class Automata:
    """The automata of one pattern, which threads share."""

    def __init__(self) -> None:
        self._known: tuple[dict[Node, _Automaton], dict[Node, _Automaton]] = ({}, {})
        self._states = 0
        self._cached = 0

    def of(self, node: Node, is_backward: bool) -> _Automaton:
        """Return the automaton of a part.  Raises InvalidRegularExpressionError, RecursionError."""
        known = self._known[is_backward]
        if (found := known.get(node)) is None:
            found = known[node] = _Automaton(node, is_backward, STATES_MAX - self._states)
            self._states += len(found.labels)
        return found

    def note_cached(self, size: int) -> None:
        """Count a new entry of the cache, and empty that if it is full."""
        self._cached += size
        if self._cached > CACHED_MAX:
            self._cached = 0
            for automaton in [*self._known[0].values(), *self._known[1].values()]:
                automaton.forget()


class Scanner:
    """Scans one text, and counts the work."""

    def __init__(self, automata: Automata, text: str) -> None:
        self._automata, self.text = automata, text
        self._steps = -STEPS_PER_CHAR * len(text)

    def spend(self, steps: int) -> None:
        """Count work.  Raises ProgramLimitError."""
        self._steps += steps
        if self._steps > STEPS_ON_LOOP_MAX and (self._steps > STEPS_MAX or trio.lowlevel.in_trio_run()):
            raise too_costly("time")

    def ends(self, node: Node, begin: int, limit: int, *, is_backward: bool = False, only_first: bool = False) -> list[int]:
        """Return the places up to a limit at which matches from `begin` end, the nearest first.  Raises SqlErrors, RecursionError."""
        automaton, text, found = self._automata.of(node, is_backward), self.text, list[int]()
        present, step, at = automaton.first or self._counted(*automaton.start()), -1 if is_backward else 1, begin
        while True:
            if present.checks:
                results = tuple([self._holds(check, at) for check in present.checks])
                present = present.moves.get(results) or self._counted(*automaton.move(present, results))
            if present.is_final:
                found.append(at)
                if only_first:
                    break
            if at == limit or not present.states:
                break
            char = text[at - is_backward]
            present = present.moves.get(char) or self._counted(*automaton.move(present, char))
            at += step
        self.spend(_CALL_STEPS + abs(at - begin))
        return found

    def _counted(self, new: _Set, work: int) -> _Set:
        self._automata.note_cached(_ENTRY_SIZE + len(new.states))
        self.spend(4 * work)
        return new

    def _holds(self, check: Anchor | LookAround, at: int) -> bool:
        text = self.text
        if isinstance(check, LookAround):
            limit = 0 if check.is_behind else len(text)
            return bool(self.ends(check.body, at, limit, is_backward=check.is_behind, only_first=True)) != check.is_negated
        if check.is_end:
            return at == len(text) or (check.is_of_line and text[at] == "\n")
        return at == 0 or (check.is_of_line and text[at - 1] == "\n")
