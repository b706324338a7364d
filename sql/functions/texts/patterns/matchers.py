"""Finds the matches of translated patterns, as PostgreSQL chooses them.

RE2 needs no limits.  Backtracking can take exponential time, and nothing interrupts a call of its library.  So a search gets little time
at first, and starts again with twice as much.  Between two attempts its statement can be cancelled.

Invariants:
- A pattern that backtracks has limits on its size, its time and its memory.  Beyond them it raises an error, and never misses a match.
"""

import time
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from contextlib import closing
from functools import lru_cache
from typing import Any

import re2
import regex
import trio

from dsdb.sql.errors import FeatureNotSupportedError, InvalidRegularExpressionError, ProgramLimitError
from dsdb.sql.functions.texts.patterns.options import Options
from dsdb.sql.functions.texts.patterns.translation import Pattern, invalid_pattern, translate
from dsdb.sql.resources.memory_budget import Holding

FIRST_ATTEMPT_S = 0.02
WASTED_S_MAX = 2.0
"""Processor time of failed attempts, after which a call fails."""
WASTED_ON_LOOP_S_MAX = 0.1
"""The same on the event loop, where all sessions of the node wait for it."""
ATOMS_MAX = 20_000
"""Largest `Pattern.size` for backtracking.  The library makes a node for each."""
CHOICE_BYTES = 200
"""Memory for each of `Pattern.choices`."""


class Matcher:
    """A compiled pattern.  groups: their number."""

    def __init__(self, pattern: Pattern, compiled: Any) -> None:
        self._pattern, self._compiled = pattern, compiled
        self.groups: int = compiled.groups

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

    def check_groups(self, numbers: Iterable[int]) -> None:
        """Refuse to give the text of groups that PostgreSQL may choose otherwise.  Raises FeatureNotSupportedError."""
        if not self._pattern.uncertain.isdisjoint(numbers):
            raise FeatureNotSupportedError(
                "the text of a group is not supported if a quantifier repeats the group, or if a group is both greedy and non-greedy",
                hint="Write (?:...) for groups whose text you do not need.",
            )


class _Stepwise(Matcher):
    """Searches for one match after another."""

    def search(self, text: str) -> Any:
        return next(self.matches(text), None)

    def matches(self, text: str, start: int = 0) -> Iterator[Any]:
        while start <= len(text) and (match := self._first(text, start)) is not None:
            yield match
            start = match.end() + (match.start() == match.end())

    def _first(self, text: str, start: int) -> Any:
        raise NotImplementedError


class _Shortest(_Stepwise):
    """Gives the shortest match of a pattern that also has greedy parts."""

    def _first(self, text: str, start: int) -> Any:
        if (match := self._compiled.search(text, start)) is None:
            return None
        begin, end = match.span()
        length = bisect_left(range(begin, end), True, key=lambda at: self._compiled.match(text, begin, at) is not None)
        return self._compiled.match(text, begin, begin + length)


class _Backtracking(_Stepwise):
    def _first(self, text: str, start: int) -> Any:
        with closing(Holding()) as holding:
            holding.cover_or_fail(CHOICE_BYTES * self._pattern.choices * (len(text) - start), "the regular expression needs")
            timeout_s, wasted_s = FIRST_ATTEMPT_S, 0.0
            while True:
                # The library's clock also counts the node's other threads.
                began_s = time.thread_time()
                try:
                    return self._compiled.search(text, start, timeout=timeout_s, concurrent=wasted_s > 0)
                except TimeoutError:
                    timeout_s, wasted_s = 2 * timeout_s, wasted_s + time.thread_time() - began_s
                except MemoryError:
                    raise _too_costly("memory") from None
                if wasted_s > (WASTED_ON_LOOP_S_MAX if trio.lowlevel.in_trio_run() else WASTED_S_MAX):
                    raise _too_costly("time")


def _too_costly(resource: str) -> ProgramLimitError:
    return ProgramLimitError(
        f"the regular expression needs too much {resource} for this text",
        hint="Avoid a quantifier around another one. Patterns without look-around, back-references and edges of words have no limit.",
    )


@lru_cache(maxsize=256)
def compile_pattern(pattern: str, options: Options, *, needs_extent: bool) -> Matcher:
    """Compile a pattern.  needs_extent: whether the caller uses the start and end of the match.

    Raises: InvalidRegularExpressionError, FeatureNotSupportedError.
    """
    translated = translate(pattern, options)
    is_longest, is_shortest = needs_extent and translated.is_greedy, needs_extent and translated.is_mixed and not translated.is_greedy
    if translated.backtracks:
        if is_shortest:
            raise FeatureNotSupportedError(
                "a greedy quantifier after a non-greedy one is not supported with look-around, back-references or edges of words"
            )
        return _Backtracking(translated, _compile_backtracking(translated, is_longest=is_longest))
    settings = re2.Options()
    settings.log_errors, settings.longest_match = False, is_longest
    try:
        return (_Shortest if is_shortest else Matcher)(translated, re2.compile(translated.text, settings))
    except re2.error as error:
        raise invalid_pattern(error.args[0].decode() if isinstance(error.args[0], bytes) else str(error)) from None


def _compile_backtracking(pattern: Pattern, *, is_longest: bool) -> Any:
    if pattern.size > ATOMS_MAX:
        raise _too_complex()
    try:
        # Without `f`, a letter matches only single letters of another case.
        return regex.compile(f"(?-f:{pattern.text})", regex.VERSION1 | (regex.POSIX if is_longest else 0), cache_pattern=False)
    except RecursionError:
        raise _too_complex() from None
    except regex.error as error:
        raise invalid_pattern(error.msg) from None


def _too_complex() -> InvalidRegularExpressionError:
    return invalid_pattern("regular expression is too complex")
