"""Binds the frame of a window: ROWS, RANGE or GROUPS BETWEEN … AND ….

Invariants:
- An offset of ROWS and GROUPS is a BIGINT.  An offset of RANGE has the widest type of its key's family, and is never rounded to the key.

Not here: widening the key for the engine (`dsdb.sql.duckdb.printer`).
"""

import math
from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.facts import VARIABLE
from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import coerce, is_unknown
from dsdb.sql.errors import FeatureNotSupportedError, FrameOffsetError, InvalidColumnReferenceError, NullNotAllowedError, WindowingError
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.ir.scalars import FrameEnd, Scalar, SortKey, WindowFrame, constant_of, is_constant
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import walk
from dsdb.sql.types.builtin.times import interval_span
from dsdb.sql.types.sql_type import BIGINT, DOUBLE, INTERVAL, NUMERIC, SqlType, TypeName

_SIDES = ("UNBOUNDED PRECEDING", "PRECEDING", "CURRENT ROW", "FOLLOWING", "UNBOUNDED FOLLOWING")
"""The possible bounds of a frame, from the first row to the last."""
_OFFSET_TYPES = {
    **dict.fromkeys((TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT), BIGINT),
    **dict.fromkeys((TypeName.REAL, TypeName.DOUBLE), DOUBLE),
    **dict.fromkeys((TypeName.DATE, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ, TypeName.TIME, TypeName.INTERVAL), INTERVAL),
    TypeName.DECIMAL: NUMERIC,
}
"""The type of an offset of RANGE, by the type of the key."""


def bind_frame(spec: exp.Expr, order: Sequence[SortKey], binder: Binder) -> WindowFrame:
    """Bind a frame.  order: the window's bound ORDER BY.  Raises SqlError."""
    kind = spec.text("kind")
    if kind == "GROUPS" and not order:
        raise WindowingError("GROUPS mode requires an ORDER BY clause")
    _check_sides(spec)
    ends = []
    for side in ("start", "end"):
        value, offset = spec.args.get(side), None
        if isinstance(value, exp.Expr):
            nodes = walk(value, prune=lambda node: isinstance(node, exp.Query))
            if any(isinstance(node, exp.Column) and not VARIABLE.is_on(node) for node in nodes):
                raise InvalidColumnReferenceError(f"argument of {kind} must not contain variables", position=position_of(value))
            offset = binder.bind(value)
            offset = _checked(_range_offset(offset, order) if kind == "RANGE" else coerce(offset, BIGINT, CastContext.ASSIGNMENT), side)
        ends.append(FrameEnd(spec.text(f"{side}_side").upper() or "CURRENT ROW", offset))
    return WindowFrame(kind, ends[0], ends[1], spec.text("exclude").upper())


def _check_sides(spec: exp.Expr) -> None:
    """Check that a frame does not end before it starts.  Raises WindowingError."""
    places = []
    for side in ("start", "end"):
        value, direction = spec.args.get(side), str(spec.args.get(f"{side}_side") or "").upper()
        words = direction if isinstance(value, exp.Expr) else f"{value or 'CURRENT ROW'} {direction}".strip().upper()
        places.append(_SIDES.index(words))
    start, end = places
    if start == len(_SIDES) - 1 or end == 0:
        raise WindowingError(f"frame {'start' if end else 'end'} cannot be {_SIDES[start if end else end]}")
    if start > end:
        raise WindowingError(f"frame starting from {_SIDES[start].lower()} cannot end with {_SIDES[end].lower()}")


def _range_offset(offset: Scalar, order: Sequence[SortKey]) -> Scalar:
    if len(order) != 1:
        raise WindowingError("RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column")
    key = SqlType(order[0].value.type.name)
    wanted = _OFFSET_TYPES.get(key.name)
    if wanted is None or not (is_unknown(offset) or cast_context(offset.type, wanted) is CastContext.IMPLICIT):
        types = f"column type {key} and offset type {offset.type.general_name}"
        raise FeatureNotSupportedError(f"RANGE with offset PRECEDING/FOLLOWING is not supported for {types}")
    return coerce(offset, wanted)


def _checked(offset: Scalar, side: str) -> Scalar:
    """Return an offset, unless it is an invalid constant.  The engine checks the others."""
    if not is_constant(offset):
        return offset
    value = constant_of(offset)
    if value is None:
        raise NullNotAllowedError(f"frame {side}ing offset must not be null")
    size = interval_span((value[0], value[1], value[2])) if isinstance(value, tuple) else float(str(value))
    if not size >= 0:
        raise FrameOffsetError(f"frame {side}ing offset must not be negative or NaN")
    if math.isinf(size):
        raise FeatureNotSupportedError("an infinite frame offset is not supported", hint="Write UNBOUNDED.")
    return offset
