"""Finds the matches of patterns, as PostgreSQL chooses them.

    RE2, `regex` or our `automata` find a match ─▶ the shortest one at its start, if the pattern prefers that ─▶ its `groups`

A pattern for which the library's answer is right skips the later steps.  RE2 needs no limits.  Backtracking can take exponential time, and
nothing interrupts a call of its library.  So a search gets little time at first, and starts again with twice as much.  Between two attempts
its statement can be cancelled.

Invariants:
- All work outside RE2 has limits on its size, its time and its memory.  Beyond them it raises an error, and never misses a match.
"""

import time
from collections.abc import Iterator
from contextlib import closing
from functools import lru_cache
from typing import Any

import re2
import regex
import trio

from dsdb.sql.functions.texts.patterns.automata import Automata, Scanner, too_costly
from dsdb.sql.functions.texts.patterns.classes import Correction, corrected, corrections_for, properties_in
from dsdb.sql.functions.texts.patterns.groups import Divider, Spans, Split, are_as_in_perl
from dsdb.sql.functions.texts.patterns.nodes import ANY_TEXT, REFERS, SHORTER, Node, series
from dsdb.sql.functions.texts.patterns.options import Options
from dsdb.sql.functions.texts.patterns.syntax import invalid_pattern, too_complex
from dsdb.sql.functions.texts.patterns.translation import Pattern, backtracking_choices, backtracking_size, translate
from dsdb.sql.resources.memory_budget import Holding

FIRST_ATTEMPT_S = 0.02
WASTED_S_MAX = 2.0
"""Processor time of failed attempts, after which a call fails."""
WASTED_ON_LOOP_S_MAX = 0.1
"""The same on the event loop, where all sessions of the node wait for it."""
ATOMS_MAX = 40_000
"""Largest `backtracking_size`."""
CORRECTED_ATOMS_MAX = 10 * ATOMS_MAX
"""Largest product of that and the number of corrections, which each atom may get."""
CHOICE_BYTES = 200
"""Memory for each of `backtracking_choices`."""


class Matcher:
    """A pattern for RE2.  groups: their number."""

    def __init__(self, pattern: Pattern, compiled: Any) -> None:
        self._compiled = compiled
        self.groups = pattern.parsed.groups

    def search(self, text: str) -> Any:
        """Return the first match, or None."""
        return self._compiled.search(text)

    def matches(self, text: str, start: int = 0) -> Iterator[Any]:
        """Yield the matches that begin at an offset or after it."""
        last = None
        for match in self._compiled.finditer(text, start) if start <= len(text) else ():
            if match.span() != last:  # RE2 can return an empty match twice
                last = match.span()
                yield match


class _Backtracking(Matcher):
    """A pattern for `regex`."""

    def __init__(self, pattern: Pattern, compiled: Any) -> None:
        super().__init__(pattern, compiled)
        self._choices = backtracking_choices(pattern.parsed.tree)
        self._properties = properties_in(pattern.text)
        self._corrections_max = CORRECTED_ATOMS_MAX // backtracking_size(pattern.parsed.tree)
        self._corrected = set[Correction](), compiled
        """The corrections that texts have needed, and the library's pattern with them."""

    def search(self, text: str) -> Any:
        return self._first(self._compiled_for(text), text, 0)

    def matches(self, text: str, start: int = 0) -> Iterator[Any]:
        compiled = self._compiled_for(text)
        while start <= len(text) and (match := self._first(compiled, text, start)) is not None:
            yield match
            start = match.end() + (match.start() == match.end())

    def _compiled_for(self, text: str) -> Any:
        """Return the library's pattern, with the classes that Unicode 14 gives the characters of a text."""
        if text.isascii() or not self._properties:
            return self._compiled
        needed = {each for each in corrections_for(text) if each.name in self._properties}
        known, compiled = self._corrected
        if not needed <= known:
            needed |= known if len(needed | known) <= self._corrections_max else set()
            if len(needed) > self._corrections_max:
                raise too_complex()
            compiled = regex.compile(corrected(self._compiled.pattern, needed), self._compiled.flags, cache_pattern=False)
            self._corrected = needed, compiled
        return compiled if needed else self._compiled

    def _first(self, compiled: Any, text: str, start: int) -> Any:
        with closing(Holding()) as holding:
            holding.cover_or_fail(CHOICE_BYTES * self._choices * (len(text) - start), "the regular expression needs")
            timeout_s, wasted_s = FIRST_ATTEMPT_S, 0.0
            while True:
                # The library's clock also counts the node's other threads.
                began_s = time.thread_time()
                try:
                    return compiled.search(text, start, timeout=timeout_s, concurrent=wasted_s > 0)
                except TimeoutError:
                    timeout_s, wasted_s = 2 * timeout_s, wasted_s + time.thread_time() - began_s
                except MemoryError:
                    raise too_costly("memory") from None
                if wasted_s > (WASTED_ON_LOOP_S_MAX if trio.lowlevel.in_trio_run() else WASTED_S_MAX):
                    raise too_costly("time")


class _Match:
    """A match, with the methods that those of the libraries have."""

    def __init__(self, matcher: Matcher, text: str, spans: Spans) -> None:
        self.re, self._text, self._spans = matcher, text, spans

    def span(self, number: int = 0) -> tuple[int, int]:
        return self._spans.get(number, (-1, -1))

    def __getitem__(self, number: int) -> str | None:
        return self._text[slice(*self._spans[number])] if number in self._spans else None

    def groups(self) -> tuple[str | None, ...]:
        return tuple([self[number] for number in range(1, self.re.groups + 1)])


class _Scanning(Matcher):
    """Corrects the matches of a library, or finds them without one."""

    def __init__(self, pattern: Pattern, library: Matcher | None, *, needs_extent: bool, needs_groups: bool) -> None:
        super().__init__(pattern, None)
        self._library, self._needs_extent = library, needs_extent
        self._tree, self._letters = pattern.parsed.tree, pattern.parsed.letters
        self._needs_groups = needs_groups or bool(self._tree.traits & REFERS)
        self._automata, self._splits = Automata(), dict[Node, Split]()
        self._anywhere, self._with_rest = series(ANY_TEXT, self._tree), series(self._tree, ANY_TEXT)

    def search(self, text: str) -> Any:
        return next(self.matches(text), None)

    def matches(self, text: str, start: int = 0) -> Iterator[Any]:
        scanner = Scanner(self._automata, text)
        try:
            if self._library is None:
                yield from self._own_matches(scanner, start)
                return
            divider = Divider(scanner, self._splits, self._letters)
            following = self._library.matches(text, start)
            while (found := next(following, None)) is not None:
                begin, end = found.span()
                ends = scanner.ends(self._tree, begin, end, only_first=not self._tree.traits & REFERS) if self._is_shortest else [end]
                # The library's match stands if its Unicode or its back-references differ from ours.
                match = self._divided(divider, text, begin, ends) or found
                yield match
                if match.span()[1] != end:
                    following = self._library.matches(text, max(match.span()[1], begin + 1))
        except RecursionError:
            raise too_complex() from None

    @property
    def _is_shortest(self) -> bool:
        return bool(self._tree.traits & SHORTER)

    def _own_matches(self, scanner: Scanner, start: int) -> Iterator[_Match | None]:
        text, divider = scanner.text, Divider(scanner, self._splits, self._letters)
        if start > len(text) or not scanner.ends(self._anywhere, start, len(text), only_first=True):
            return
        if not self._needs_extent:
            yield _Match(self, text, {})
            return
        for begin in reversed(scanner.ends(self._with_rest, len(text), start, is_backward=True)):
            if begin >= start:
                start = scanner.ends(self._tree, begin, len(text), only_first=self._is_shortest)[-1]
                yield self._divided(divider, text, begin, [start])

    def _divided(self, divider: Divider, text: str, begin: int, ends: list[int]) -> _Match | None:
        """Return the match with the first of some ends at which its back-references hold."""
        for end in ends:
            if (spans := divider.spans(self._tree, begin, end, {}) if self._needs_groups else {}) is not None:
                return _Match(self, text, {**spans, 0: (begin, end)})
        return None


@lru_cache(maxsize=256)
def compile_pattern(pattern: str, options: Options, *, needs_extent: bool, needs_groups: bool = False) -> Matcher:
    """Compile a pattern.  needs_extent, needs_groups: whether the caller uses the start and end of the match, and those of its groups.

    Raises: InvalidRegularExpressionError, FeatureNotSupportedError.
    """
    translated = translate(pattern, options)
    is_shortest = needs_extent and bool(translated.parsed.tree.traits & SHORTER)
    needs_groups = needs_groups and translated.parsed.groups > 0
    library = None if translated.is_large else _of_library(translated, is_longest=needs_extent and not is_shortest)
    if library is not None and (translated.is_chain or not (is_shortest or needs_groups) or are_as_in_perl(translated.parsed.tree)):
        return library
    return _Scanning(translated, library, needs_extent=needs_extent, needs_groups=needs_groups)


def _of_library(pattern: Pattern, *, is_longest: bool) -> Matcher | None:
    """Compile a pattern with its library; None if RE2 cannot."""
    if not pattern.backtracks:
        settings = re2.Options()
        settings.log_errors, settings.longest_match = False, is_longest
        try:
            return Matcher(pattern, re2.compile(pattern.text, settings))
        except re2.error:
            return None
    try:
        if backtracking_size(pattern.parsed.tree) > ATOMS_MAX:
            raise too_complex()
        # Without `f`, a letter matches only single letters of another case.
        flags = regex.VERSION1 | (regex.POSIX if is_longest else 0)
        return _Backtracking(pattern, regex.compile(f"(?-f:{pattern.text})", flags, cache_pattern=False))
    except RecursionError:
        raise too_complex() from None
    except regex.error as error:
        raise invalid_pattern(error.msg) from None
