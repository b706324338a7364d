"""Applies any operator that returns BOOL to a value and each item of an array, for ANY and ALL.

Not here: comparisons and patterns, which the engine tests itself (`search`).
"""

from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.functions.registry import OVERLOADS, define
from dsdb.sql.types.sql_type import BOOL, SqlType


def _quantified(types: Sequence[SqlType], _: SqlType) -> Callable[..., bool | None]:
    tests: dict[str, Callable[[Any, Any], bool | None]] = {}

    def evaluate(value: Any, items: Any, key: str, is_every: bool) -> bool | None:
        if items is None:
            return None
        if key not in tests:
            overload = OVERLOADS[key]
            assert overload.evaluate is not None, key
            tests[key] = overload.evaluate([types[0], types[1].element], BOOL) if overload.typed else overload.evaluate
        found = {None if value is None or item is None else tests[key](value, item) for item in items}
        return not is_every if (not is_every) in found else None if None in found else is_every

    return evaluate


# Its third argument is the key of a strict overload.  Users cannot call it, because function names are folded to lower case.
define("QUANTIFIED(each, each, text, bool) -> bool", engine="{python}", evaluate=_quantified, typed=True, strict=False)
