"""Divides once for each group, where rows join with groups and cast a formula of both to double precision.

    SELECT (x - s / n)::float8 FROM t JOIN (SELECT k, sum(x) AS s, count(x) AS n FROM t GROUP BY k) USING (k)
        ─▶  SELECT <x - whole - head - tail> FROM t JOIN (SELECT *, <s / n as whole, head, tail> FROM (SELECT k, …)) USING (k)

A row then needs a few additions instead of a long division (`doubles`).

Invariants:
- Splitting raises no error.  Where it gives NULL, the exact form takes the row.
"""

from collections.abc import Iterator
from dataclasses import replace

from dsdb.sql.duckdb.formulas.decisions import uncast
from dsdb.sql.duckdb.formulas.doubles import PIECES, SplitDouble, SplitQuotient
from dsdb.sql.duckdb.formulas.parts import QUOTIENT, is_nonzero, is_operation, terms_of
from dsdb.sql.ir.properties import is_group_aggregate, is_grouped
from dsdb.sql.ir.relational import Derived, Item, Output, Relational, Select, SubQuery, group_keys
from dsdb.sql.ir.rewriting import column_names, free_columns, rewritten, with_own_scalars
from dsdb.sql.ir.scalars import ColumnRef, Comparison, Constant, Scalar, call_of, column, duckdb_text
from dsdb.sql.types.sql_type import DOUBLE, UNKNOWN


def with_split_quotients(select: Relational, names: Iterator[str]) -> Relational:
    """Rewrite a SELECT whose formulas have taken the leaves of its items (`offers`)."""
    if not isinstance(select, Select) or not select.joins or select.is_star:
        return select
    splits = _Splits([item for item in select.items if _has_groups(item)], names)
    # Above its groups, a SELECT has only its keys.
    above = {id(value) for value in (*select.results, *group_keys(select.group))} if is_grouped(select) else set()
    changed = with_own_scalars(select, lambda value: rewritten(value, splits.in_aggregate if id(value) in above else splits.taken))
    if not splits.names:
        return select
    joins = tuple([join._replace(item=splits.given(join.item)) for join in changed.joins])
    return replace(changed, first=changed.first and splits.given(changed.first), joins=joins)


def _has_groups(item: Item) -> bool:
    return isinstance(item, Derived) and isinstance(item.query, Select) and is_grouped(item.query) and not free_columns(item.query)


def _is_of_columns(quotient: Scalar) -> bool:
    """Tell whether all leaves of a quotient are columns, so that it can be computed for any row."""
    leaves = [each.operands[0] if is_nonzero(each) else each for each in terms_of(quotient) if not is_operation(each)]
    return all(isinstance(each, ColumnRef | Constant) for each in leaves)


class _Splits:
    """The quotients that the items of one SELECT split."""

    def __init__(self, groups: list[Item], names: Iterator[str]) -> None:
        self._columns = [set(item.columns) for item in groups]
        self._fresh = names
        self.names: dict[Scalar, str] = {}
        """The column of each split quotient."""

    def in_aggregate(self, node: Scalar) -> Scalar | None:
        """Replace the casts in the operands of an aggregate."""
        return rewritten(node, self.taken) if is_group_aggregate(node) else node if isinstance(node, SubQuery) else None

    def taken(self, node: Scalar) -> Scalar | None:
        """Replace a cast of a formula whose only quotient belongs to a group."""
        # An estimate decides a comparison of such a cast.
        if isinstance(node, SubQuery) or (isinstance(node, Comparison) and any(uncast(each) is not each for each in node.operands)):
            return node
        quotients = [] if uncast(node) is node else [each for each in terms_of(uncast(node)) if call_of(each) == QUOTIENT]
        if len(quotients) != 1 or not _is_of_columns(quotients[0]):
            return None
        if not (read := column_names(quotients)) or not any(read <= own for own in self._columns):
            return None
        name = self.names.setdefault(quotients[0], next(self._fresh))
        return SplitDouble(operands=(node, *[column(f"{name}_{piece}", DOUBLE, nullable=True) for piece in PIECES]), type=DOUBLE)

    def given(self, item: Item) -> Item:
        """Return an item with the pieces of its quotients."""
        own = {name: quotient for quotient, name in self.names.items() if column_names([quotient]) <= set(item.columns)}
        if not own:
            return item
        structs = tuple([Output(name, SplitQuotient(operands=(quotient,), type=UNKNOWN)) for name, quotient in own.items()])
        pieces = [Output(f"{name}_{piece}", duckdb_text(f"{name}.{piece}", DOUBLE)) for name in own for piece in PIECES]
        inner = Derived(Select(structs, item, is_star=True), next(self._fresh))
        return Derived(Select(tuple(pieces), inner, is_star=True), next(self._fresh))
