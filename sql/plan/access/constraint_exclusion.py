"""Finds the children of a table whose CHECK constraints admit some limits on columns, for `pruning`.

    CHECK (day >= '2026-01-01' AND day < '2026-02-01'), CHECK (kind IN ('a', 'b'))      ─▶      spans of the keys of `day` and of `kind`

Invariants:
- Only comparisons of a column with constants count.
- NULL passes such a CHECK, so a search for NULL excludes no table.
"""

from bisect import bisect_right
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import reduce
from operator import attrgetter

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.errors import SqlError
from dsdb.sql.functions.registry import Volatility
from dsdb.sql.ir.properties import reads_session
from dsdb.sql.ir.scalars import Call, Cast, Constant, Scalar
from dsdb.sql.plan.access.constraints import NULL_VALUE, Constraint, ConstraintReader, values_for
from dsdb.sql.table.partitions.levels import Limits
from dsdb.sql.table.partitions.tree import PartitionTree
from dsdb.sql.table.table_rows import key_column
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.encoding.key_codec import key_codec
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import Span, prefix_span

_PREFIX = b"k"
"""Gives the spans of open intervals an end."""


class ConstraintExclusion:
    """The values that each leaf of a tree admits.  checks: as of `BaseSource`."""

    def __init__(self, tree: PartitionTree, checks: Mapping[int, Sequence[Scalar]]) -> None:
        assert tree.oid_position is not None, tree.table.name
        self._tree, columns = tree, tree.table.columns
        ordered = [at for at, each in enumerate(columns) if at == tree.oid_position or (not each.hidden and _has_keys(each.type))]
        self._admitted = {
            tree.oid_position: [
                (leaf.table_id, self._spans(tree.oid_position, Limits([object_oid(leaf.table_id)]))) for leaf in tree.leaves
            ]
        }
        """By the position of a column: ids of leaves, each with the spans that one of its constraints admits."""
        reader = ConstraintReader(tree.table, {str(at): at for at in ordered})
        for table_id, conditions in checks.items():
            for _, found in map(reader.read, conditions):
                if found is not None and found.is_exact and all(map(_is_literal, found.operands)):
                    with suppress(SqlError, ValueRangeError):
                        self._add(table_id, found)
        self.positions = sorted(self._admitted)
        """Of the columns that can exclude a leaf."""

    def _add(self, table_id: int, constraint: Constraint) -> None:
        values = [value for each in constraint.values if each is not NULL_VALUE for value in values_for(each, ())]
        ends = (constraint.lower and constraint.lower(()), constraint.upper and constraint.upper(()))
        if None not in values:
            spans = self._spans(constraint.position, Limits(values if constraint.values else None, [ends]))
            self._admitted.setdefault(constraint.position, []).append((table_id, spans))

    def _spans(self, position: int, limits: Limits) -> list[Span]:
        codec = key_codec((key_column(self._tree.table.columns[position].type, descending=False),))
        if limits.values is not None:
            return [prefix_span(codec.encode_prefix([value], _PREFIX)) for value in limits.values]
        return [reduce(Span.clipped, [codec.span_between((), low, high, _PREFIX) for low, high in limits.ends])]

    def matching(self, limits: Mapping[int, Limits]) -> list[TableDescriptor]:
        """Return the leaves that may have rows within limits, which are given by places in `positions`."""
        excluded: set[int] = set()
        for position, each in [(self.positions[place], each) for place, each in limits.items() if None not in (each.values or ())]:
            with suppress(ValueRangeError):
                wanted = sorted(self._spans(position, each), key=_END)
                excluded.update([table_id for table_id, spans in self._admitted[position] if not _overlap(spans, wanted)])
        return [leaf for leaf in self._tree.leaves if leaf.table_id not in excluded]


_END = attrgetter("end")


def _overlap(spans: Sequence[Span], ordered: Sequence[Span]) -> bool:
    return any((at := bisect_right(ordered, span.start, key=_END)) < len(ordered) and ordered[at].start < span.end for span in spans)


def _has_keys(type_: SqlType) -> bool:
    return not (type_.is_row or type_.is_array) and type_.definition.has_equality and type_.definition.key_hint is None


def _is_literal(operand: Scalar) -> bool:
    """Tell whether an operand is the same in all sessions and at all times, and is not NULL."""
    if isinstance(operand, Constant):
        return operand.value is not None
    is_immutable = not isinstance(operand, Call) or operand.overload.volatility is Volatility.IMMUTABLE
    is_plain = is_immutable and isinstance(operand, Call | Cast) and not reads_session(operand)
    return is_plain and bool(operand.operands) and all(map(_is_literal, operand.operands))


def exclusion_of(tree: PartitionTree, checks: Mapping[int, Sequence[Scalar]] | None) -> ConstraintExclusion:
    """Return the exclusion for a tree.  Without checks, only `tableoid` excludes a table."""
    known = tree.memo(_cache)
    if (checks is None) not in known:
        known[checks is None] = ConstraintExclusion(tree, checks or {})
    return known[checks is None]


def _cache(_: PartitionTree) -> dict[bool, ConstraintExclusion]:
    return {}
