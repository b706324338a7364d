"""Reads the clauses of bound aggregates and window functions: FILTER, ORDER BY, and OVER with its frame.

Window(Filter(Anonymous(arguments, order), condition), partition, order, frame)          Window and Filter are optional
"""

from collections.abc import Iterable
from typing import NamedTuple

from sqlglot import exp

from dsdb.sql.bind.bound import Scalar


class SortKey(NamedTuple):
    """An element of ORDER BY."""

    value: Scalar
    is_descending: bool = False
    nulls_first: bool = False

    @property
    def direction(self) -> str:
        """Its direction in SQL, with the place of NULLs."""
        return f"{'DESC' if self.is_descending else 'ASC'} NULLS {'FIRST' if self.nulls_first else 'LAST'}"


class FrameEnd(NamedTuple):
    """The start or the end of a frame.  side: PRECEDING, FOLLOWING or CURRENT ROW.  offset: None for that, and for UNBOUNDED."""

    side: str
    offset: Scalar | None = None

    @property
    def is_unbounded(self) -> bool:
        """Whether it is an end of the partition."""
        return self.offset is None and self.side != "CURRENT ROW"


class WindowFrame(NamedTuple):
    """A frame.  unit: ROWS, RANGE or GROUPS.  excluded: the words after EXCLUDE, if any."""

    unit: str = "RANGE"
    start: FrameEnd = FrameEnd("PRECEDING")
    end: FrameEnd = FrameEnd("CURRENT ROW")
    excluded: str = ""

    @property
    def offsets(self) -> list[Scalar]:
        """The offsets of those ends that have one."""
        return [end.offset for end in (self.start, self.end) if end.offset is not None]


def sort_keys(elements: Iterable[Scalar]) -> list[SortKey]:
    """Read the elements of a bound ORDER BY."""
    return [SortKey(each.this, bool(each.args.get("desc")), bool(each.args.get("nulls_first"))) for each in elements]


def order_by_of(node: Scalar) -> list[Scalar]:
    """Return the elements of ORDER BY of a bare call, or of a window."""
    order = node.args.get("order")
    return [] if order is None else order.expressions


def sort_keys_of(node: Scalar) -> list[SortKey]:
    """Read these elements."""
    return sort_keys(order_by_of(node))


def bare_call(node: Scalar) -> Scalar:
    """Return a call without its FILTER and OVER."""
    while isinstance(node, exp.Window | exp.Filter):
        node = node.this
    return node


def filter_of(node: Scalar) -> Scalar | None:
    """Return the condition of FILTER of a call with or without OVER; None if it has none."""
    node = node.this if isinstance(node, exp.Window) else node
    return node.expression.this if isinstance(node, exp.Filter) else None


def partition_of(window: Scalar) -> list[Scalar]:
    """Return the PARTITION BY of a window."""
    return window.args.get("partition_by") or []


def frame_of(window: Scalar) -> WindowFrame | None:
    """Return the frame of a window; None if it has the default one."""
    spec: exp.WindowSpec | None = window.args.get("spec")
    if spec is None:
        return None
    offsets = {side: offset for side, offset in spec.args.items() if isinstance(offset, exp.Expr)}
    start, end = (FrameEnd(spec.text(f"{side}_side").upper() or "CURRENT ROW", offsets.get(side)) for side in ("start", "end"))
    return WindowFrame(spec.text("kind"), start, end, spec.text("exclude").upper())
