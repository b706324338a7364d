"""The operators and functions of the extension ltree.  DuckDB tests ancestors and counts levels itself."""

from collections.abc import Callable
from functools import partial
from itertools import takewhile
from typing import Any

from dsdb.sql.errors import ArraySubscriptError, InvalidParameterError, NullNotAllowedError
from dsdb.sql.functions.registry import BY_NAME, define
from dsdb.sql.types.builtin.ltree import LEVELS_MAX, checked_path, is_satisfied, labels_of, levels_of, terms_of
from dsdb.storage.arrays import Array, lengths_of

Test = Callable[[str, Any], bool]
"""Takes a path and the other operand."""


def _is_ancestor(path: str, other: str) -> bool:
    return not path or f"{other}.".startswith(f"{path}.")


def _matches(path: str, query: str) -> bool:
    """Tell whether a path fits an LQUERY.  It keeps all places that the levels so far can reach, so it never backtracks."""
    labels, places = labels_of(path), {0}
    for level in levels_of(query):
        reached, stop, done = set[int](), 0, 0
        for start in sorted(places):
            # The labels from `start` to `stop` fit the level, and the places before `done` are known.
            stop = max(stop, start)
            while stop < min(len(labels), start + level.most) and level.matches(labels[stop]):
                stop += 1
            reached.update(range(max(start + level.least, done), stop + 1))
            done = stop + 1
        places = reached
    return len(labels) in places


def _has_words(path: str, query: str) -> bool:
    labels = labels_of(path)
    return is_satisfied(terms_of(query), lambda word: any(map(word.matches, labels)))


def _items(array: Array) -> list[str]:
    if len(lengths_of(array)) > 1:
        raise ArraySubscriptError("array must be one-dimensional")
    if None in array:
        raise NullNotAllowedError("array must not contain nulls")
    return list(array)


def _matches_any(path: str, queries: Array) -> bool:
    return any(_matches(path, query) for query in _items(queries))


def _first(test: Test, paths: Array, other: Any) -> str | None:
    return next((path for path in _items(paths) if test(path, other)), None)


def _any_matches_any(paths: Array, queries: Array) -> bool:
    return any(_first(_matches, paths, query) is not None for query in _items(queries))


def _part(path: str, start: int, end: int) -> str:
    labels = labels_of(path)
    if not 0 <= start < len(labels) or start > end:
        raise InvalidParameterError("invalid positions")
    return ".".join(labels[start:end])


def _subpath(path: str, start: int, length: int = LEVELS_MAX) -> str:
    count = len(labels_of(path))
    start += count if start < 0 else 0
    start += count if start < 0 else 0  # as in PostgreSQL, a start before the first label counts from the end once more
    return _part(path, start, count + length if length < 0 else start + length)


def _index(path: str, part: str, start: int = 0) -> int:
    labels, wanted = labels_of(path), labels_of(part)
    places = range(max(start + len(labels), 0) if start < 0 else start, len(labels)) if wanted else ()
    return next((at for at in places if labels[at : at + len(wanted)] == wanted), -1)


def _common_ancestor(*paths: str) -> str | None:
    """Return the longest path above all of some paths, and equal to none."""
    if not paths or "" in paths:
        return None
    levels = zip(*[labels_of(path)[:-1] for path in paths])
    return ".".join([labels[0] for labels in takewhile(lambda labels: len(set(labels)) == 1, levels)])


def _joined(left: str, right: str) -> str:
    return checked_path(".".join(filter(None, (left, right))))


def _define_test(names: str, reversed_names: str, left: str, right: str, test: Callable[[Any, Any], bool]) -> None:
    """Define operators, and those that take their operands in the other order."""
    for name in names.split():
        define(f"{name}({left}, {right}) -> bool", duckdb="{udf}", evaluate=test)
    for name in reversed_names.split():
        define(f"{name}({right}, {left}) -> bool", duckdb="{udf}", evaluate=lambda one, other: test(other, one))


def _define_for_arrays(name: str, reversed_name: str, right: str, test: Test) -> None:
    """Define the operators that test whether an array has such a path, and the one that returns the first."""
    _define_test(name, reversed_name, "ltree[]", right, lambda paths, other: _first(test, paths, other) is not None)
    define(f"?{name}(ltree[], {right}) -> ltree", duckdb="{udf}", evaluate=partial(_first, test))


def _define_operators() -> None:
    def is_descendant(path: str, other: str) -> bool:
        return _is_ancestor(other, path)

    # The empty path is above all others.  Comparing the other one with itself keeps its NULL.
    is_above = "(starts_with({1} || '.', {0} || '.') OR ({0} = '' AND {1} = {1}))"
    define("@>(ltree, ltree) -> bool", duckdb=is_above, evaluate=_is_ancestor)
    define("<@(ltree, ltree) -> bool", duckdb=is_above.format("{1}", "{0}"), evaluate=is_descendant)
    _define_test("~ ltq_regex", "~", "ltree", "lquery", _matches)
    _define_test("? lt_q_regex", "?", "ltree", "lquery[]", _matches_any)
    _define_test("@", "@", "ltree", "ltxtquery", _has_words)
    _define_test("?", "?", "ltree[]", "lquery[]", _any_matches_any)
    _define_for_arrays("@>", "<@", "ltree", _is_ancestor)
    _define_for_arrays("<@", "@>", "ltree", is_descendant)
    _define_for_arrays("~", "~", "lquery", _matches)
    _define_for_arrays("@", "@", "ltxtquery", _has_words)
    for operands in ("ltree, ltree", "ltree, text", "text, ltree"):
        define(f"||({operands}) -> ltree", duckdb="{udf}", evaluate=_joined)


def _define_functions() -> None:
    count = "CAST(length({0}) - length(replace({0}, '.', '')) + CAST({0} <> '' AS INTEGER) AS INTEGER)"
    define("nlevel(ltree) -> int4", duckdb=count, evaluate=lambda path: len(labels_of(path)))
    define("subltree(ltree, int4, int4) -> ltree", duckdb="{udf}", evaluate=_part)
    for more in ("", ", int4"):
        define(f"subpath(ltree, int4{more}) -> ltree", duckdb="{udf}", evaluate=_subpath)
        define(f"index(ltree, ltree{more}) -> int4", duckdb="{udf}", evaluate=_index)
    define("ltree2text(ltree) -> text", duckdb="{0}", evaluate=str)
    define("text2ltree(text) -> ltree", duckdb="{udf}", evaluate=checked_path)
    define("lca(ltree[]) -> ltree", duckdb="{udf}", evaluate=lambda paths: _common_ancestor(*_items(paths)))
    define("lca(ltree, ltree...) -> ltree", duckdb="{python}", evaluate=_common_ancestor)


def _define_unindexed() -> None:
    """Define each test again with ^ before its symbol.  No index serves these."""
    tests = [each for symbol in ("@>", "<@", "~", "?", "@") for each in BY_NAME[symbol] if each.extension == "ltree"]
    for each in tests:
        define(f"^{each.name}({', '.join(each.arguments)}) -> {each.result} since=6", duckdb="{udf}", evaluate=each.evaluate)


_define_operators()
_define_functions()
_define_unindexed()
