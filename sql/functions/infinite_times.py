"""What functions return for 'infinity' and '-infinity' of DATE, TIMESTAMP and TIMESTAMPTZ.

    infinity + interval '1 day'        infinity
    infinity - timestamp '2024-01-01'  an error
    to_char(infinity, 'MM')            NULL, as for all functions whose result is no time

Not here: DuckDB's own functions, which do the same; fields such as the year (`times`).
"""

from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.errors import DatetimeOverflowError
from dsdb.sql.types.times.calendar import DATE_INFINITY, TIMESTAMP_INFINITY

INFINITIES = {"date": DATE_INFINITY, "timestamp": TIMESTAMP_INFINITY, "timestamptz": TIMESTAMP_INFINITY}
"""The value 'infinity' by type code."""

FINITE_ONLY = """(CASE WHEN NOT (isfinite({0}) AND isfinite({1})) THEN error('[22008] cannot subtract infinite timestamps') ELSE """
"""Begins DuckDB's SQL of a difference of two times.  `END)` ends it."""


def with_infinities(name: str, arguments: Sequence[str], result: str, evaluate: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function that calls `evaluate` for finite times only.  arguments, result: type codes of `registry`."""
    places = [(at, INFINITIES[code]) for at, code in enumerate(arguments) if code in INFINITIES]
    if not places:
        return evaluate
    known = INFINITIES.get(result)
    is_difference = result == "interval" or (name == "-" and result == "int4")

    def evaluate_finite(*values: Any) -> Any:
        for at, infinity in places:
            value = values[at] if at < len(values) else None
            if value is not None and (value == infinity or value == -infinity):
                if is_difference:
                    raise DatetimeOverflowError(f"cannot subtract infinite {'dates' if result == 'int4' else 'timestamps'}")
                return None if known is None else known if value > 0 else -known
        return evaluate(*values)

    return evaluate_finite
