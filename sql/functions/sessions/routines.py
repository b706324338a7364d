"""The overloads that stand for users' functions in bound trees: one for each volatility, for single values and for sets.

The node of such a call has the function itself (`dsdb.sql.ir.scalars.routine_of`).  The row executor awaits it, like a call with an effect.
"""

from dsdb.sql.functions.registry import FunctionKind, Volatility, define

VOLATILITIES = {"i": Volatility.IMMUTABLE, "s": Volatility.STABLE, "v": Volatility.VOLATILE}
"""By their letters in pg_proc."""


def _name(volatility: str, is_set: bool) -> str:
    return f"{VOLATILITIES[volatility].name}_{'ROWS' if is_set else 'ROUTINE'}"


def routine_key(volatility: str, *, is_set: bool) -> str:
    """Return the key of the overload for functions with a letter of VOLATILITIES."""
    return f"{_name(volatility, is_set)}(each...)"


for _letter, _volatility in VOLATILITIES.items():
    for _kind in (FunctionKind.SCALAR, FunctionKind.SET):
        _signature = f"{_name(_letter, _kind is FunctionKind.SET)}(each...) -> each"
        define(_signature, has_effect=True, strict=False, volatility=_volatility, kind=_kind)

define("VECTOR_ROUTINE(each...) -> each", strict=False)
VECTOR_KEY = "VECTOR_ROUTINE(each...)"
"""For functions of plpyarrow, which DuckDB can call too (`dsdb.sql.ir.scalars.Call.vector_function`)."""


def reduction_key(volatility: str, *, is_aggregate: bool) -> str:
    """Return the key of the overload for users' aggregates, or for other reductions (`dsdb.sql.ir.scalars.Reduction`)."""
    return f"{VOLATILITIES[volatility].name}_{'AGGREGATE' if is_aggregate else 'REDUCING'}_ROUTINE(each...)"


for _letter, _volatility in VOLATILITIES.items():
    for _kind in (FunctionKind.SCALAR, FunctionKind.AGGREGATE):
        _signature = f"{reduction_key(_letter, is_aggregate=_kind is FunctionKind.AGGREGATE)} -> each since=4"
        define(_signature, has_effect=True, strict=False, volatility=_volatility, kind=_kind)
