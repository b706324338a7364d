"""READ PARTITION: restricts a bound query to an interval of its table's primary key.

    key (a, b), from (1, 5) to (3, 2)   ─▶   WHERE a = 1 AND b >= 5 OR a > 1 AND a < 3 OR a = 3 AND b < 2 ORDER BY a, b

Invariants:
- The intervals between ascending keys have each row exactly once, wherever the ranges are.
- Bounds tell something about keys, so they need the privilege to read the key's columns, even through a view.
- Each read of an interval has the same order, because Dask aligns the columns of separate reads by position.

Not here: the choice of the bounds (`dsdb.sql.statements.result_partitions`).
"""

import zlib
from collections.abc import Sequence
from dataclasses import replace

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.queries.from_clause import hidden_name, show_hidden_columns
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.queries.security_barriers import is_barrier
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.scalars.database_order import sorted_value
from dsdb.sql.catalog.rights import Access, denied
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.errors import FeatureNotSupportedError, ObjectNotInStateError
from dsdb.sql.ir.properties import has_volatile, is_grouped, is_harmless, window_calls
from dsdb.sql.ir.relational import Derived, Output, Relational, Select, TableInput
from dsdb.sql.ir.rewriting import nodes_in, with_columns, with_names, with_own_scalars
from dsdb.sql.ir.scalars import (
    And,
    Call,
    Comparator,
    Or,
    Scalar,
    SortKey,
    column,
    column_for,
    comparison,
    conjunction,
    conjuncts_of,
    connected,
    constant,
)
from dsdb.sql.ir.sharing import stays_small
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.parse.session.result_partitions import parse_token
from dsdb.sql.table.table_rows import out_of_range, rows_of
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.text_format import parse_text
from dsdb.sqlglot_copy import exp
from dsdb.storage.datum import Datum
from dsdb.storage.errors import ValueRangeError


class KeyedScan:
    """The table of a query that makes each row of its result from one row of that table.  leaves: the tables that store the rows."""

    def __init__(self, source: BaseSource) -> None:
        self.source = source
        self.leaves = [source.table] if source.tree is None else list(source.tree.leaves)
        rows = rows_of(self.leaves[0])
        positions = rows.key_positions if source.tree is None else source.tree.key_places(self.leaves[0])
        self.codec = rows.key_codec
        self.columns = [source.table.columns[at] for at in positions]
        self.key: list[Scalar] = [column(source.columns[at].duckdb_name, source.columns[at].type, nullable=False) for at in positions]
        self.ordered = [value if each.type.unkeyed == each.type else sorted_value(value) for value, each in zip(self.key, self.columns)]
        """The key with the order in which it is stored, which may be that of the database's locale."""

    def is_allowed(self, access: Access | None) -> bool:
        """Tell whether a user may read the key."""
        table = self.source.table
        return access is None or (
            bool(access.schema_rights(table) & Right.USAGE)
            and all(access.rights(table, each.column_id) & Right.SELECT for each in self.columns)
        )

    def values(self, texts: Sequence[str]) -> list[Datum]:
        """Parse the first columns of a key.  Raises SqlErrors."""
        return [parse_text(text, each.type) for text, each in zip(texts, self.key)]

    def between(self, start: Sequence[str], end: Sequence[str]) -> list[Scalar]:
        """Return the conditions for the keys of an interval.  Raises SqlErrors."""
        try:
            branches = self._branches(0, self.values(start), self.values(end))
        except ValueRangeError as error:
            raise out_of_range("a bound of the partition", error) from error
        return branches[0] if len(branches) == 1 else [connected(Or, [connected(And, each) for each in branches])]

    def _branches(self, at: int, start: Sequence[Datum], end: Sequence[Datum]) -> list[list[Scalar]]:
        """Return conjunctions about the columns from a place on, each of which is one span."""

        def compared(ascending: Comparator, descending: Comparator, bound: Sequence[Datum]) -> Scalar:
            operator = descending if self.codec.columns[at].descending else ascending
            value = (self.key if operator is Comparator.EQ else self.ordered)[at]
            return comparison(operator, value, constant(bound[at], value.type))

        def pinned(low: Sequence[Datum], high: Sequence[Datum]) -> list[list[Scalar]]:
            return [[compared(Comparator.EQ, Comparator.EQ, low or high), *each] for each in self._branches(at + 1, low, high)]

        if len(start) > at and len(end) > at + 1 and self.codec.encode_prefix(start[: at + 1]) == self.codec.encode_prefix(end[: at + 1]):
            return pinned(start, end)
        first = pinned(start, ()) if len(start) > at + 1 else []
        last = pinned((), end) if len(end) > at + 1 else []
        middle = [compared(Comparator.LT, Comparator.GT, end)] if len(end) > at else []
        if len(start) > at:
            middle.append(compared(Comparator.GT, Comparator.LT, start) if first else compared(Comparator.GE, Comparator.LE, start))
        return [*first, middle, *last]

    def bind_sample(self, rows: int, binder: StatementBinder) -> WholeQuery:
        """Bind a query for random keys among the rows that the user's policies and the simple filters leave."""
        table = self.source.table
        names = ", ".join([quoted_name(hidden_name(each)) for each in self.columns])
        name = f"{'ONLY ' * (self.source.tree is None)}{quoted_name(schema_name(binder.catalog, table))}.{quoted_name(table.name)}"
        tree = parse_statements(f"SELECT {names} FROM {name} ORDER BY pg_catalog.random() LIMIT {rows}")[0].row_tree
        assert tree is not None, "it is a query"
        show_hidden_columns(tree)
        query, access = binder.bind_query(tree), binder.context.access
        # The filters of a view may name columns that the user may not read.
        if access is None or access.may_read(table):
            [own] = query.sources
            renamed = dict(zip(self.source.positions, own.positions))
            own.filters += [with_names(each, renamed) for each in self.source.filters if is_harmless(each)]
        return query


def keyed_scan(query: WholeQuery, *, allows_limit: bool = False) -> KeyedScan | None:
    """Return the table by whose key a query can be divided, if there is one.  allows_limit: in the outermost SELECT."""
    node: Relational | None = query.tree
    while isinstance(node, Select):
        is_limited = node.limit is not None and not is_barrier(node.limit) and not (allows_limit and node is query.tree)
        if is_limited or node.offset or node.joins or node.order or node.is_distinct or is_grouped(node) or window_calls(*node.values):
            return None
        node = node.first.query if isinstance(node.first, Derived) else node.first
    if not isinstance(node, TableInput):
        return None
    source = {each.input_name: each for each in query.sources}[node.name]
    if (tree := source.tree) is None:
        return KeyedScan(source) if source.table.partition_key is None else None
    return KeyedScan(source) if source.table.partition_key is not None and len(set(map(tree.key_places, tree.leaves))) == 1 else None


def shared_tables(query: WholeQuery, binder: StatementBinder) -> tuple[int, ...]:
    """Return the ids of a query's tables.  Raises FeatureNotSupportedError unless other sessions can run it too."""
    if not query.effects.is_repeatable:
        raise FeatureNotSupportedError("a query that writes, locks or has other effects has no partitions")
    sources = [each for each in query.sources if not each.is_in_policy]
    schemas = (binder.catalog.schema_by_id(each.table.schema_id) for each in sources if each.table.schema_id)
    if not all(each.is_stored for each in sources) or any(each is not None and each.is_temporary for each in schemas):
        message = "a query of temporary tables, system tables, files or frames has no partitions"
        raise FeatureNotSupportedError(message, hint="Store the rows in a table first.")
    return tuple(sorted({each.table.table_id for each in sources}))


def column_checksums(query: WholeQuery, earlier: Sequence[tuple[int, int]] = ()) -> tuple[tuple[int, int], ...]:
    """Return a token's `columns`.  earlier: those of an earlier token, after which new columns do not count."""
    tables = {each.table.table_id: each.table for each in query.sources if not each.is_in_policy}
    found = []
    for at, table_id in enumerate(sorted(tables)):
        columns = [(each.column_id, each.name) for each in tables[table_id].columns if not each.hidden]
        highest = earlier[at][0] if at < len(earlier) else max(columns, default=(0, ""))[0]
        found.append((highest, zlib.crc32(msgspec.json.encode([each for each in columns if each[0] <= highest]))))
    return tuple(found)


def varies_between_reads(query: WholeQuery, binder: StatementBinder) -> bool:
    """Tell whether a query that was just bound may use chance, or a time that a token cannot fix."""
    if query.effects.has_volatile or binder.context.times_in_views:
        return True
    scalars = [*query.computed, *(each for source in query.sources for each in source.filters)]
    nodes = [*nodes_in(query.tree), *(node for scalar in scalars for node in nodes_in(scalar))]
    routines = [node.routine for node in nodes if isinstance(node, Call) and not node.is_in_policy]
    return any(each is not None and each.routine.volatility != "i" for each in routines)


def bind_partition(parsed: exp.Expr, partition: str, binder: StatementBinder) -> WholeQuery:
    """Bind a query, and restrict it to a partition.  Raises SqlErrors."""
    token = parse_token(partition)
    binder.context.now = token.now
    query = binder.bind_query(parsed)
    is_same = shared_tables(query, binder) == token.table_ids
    if is_same and column_checksums(query, token.columns) != token.columns:
        # A column that has taken another's name would have no values in the snapshot, or other ones.
        raise ObjectNotInStateError("a column of the partition's tables was dropped or renamed", hint="Ask for new partitions.")
    if is_same and not token.is_by_key:
        return query
    if not is_same or (scan := keyed_scan(query, allows_limit=True)) is None:
        hint = "A name may mean another table or view now.  Ask for new partitions."
        raise ObjectNotInStateError("the partition does not belong to this query", hint=hint)
    if not scan.is_allowed(binder.context.access):
        error = denied(scan.source.table)
        error.detail = "Reading this partition needs SELECT on the primary key."
        raise error
    scan.source.filters += scan.between(token.start, token.end)
    assert isinstance(query.tree, Select), query.tree
    tree, key = _with_key(query.tree, scan.ordered)
    order = tuple([SortKey(value, part.descending, part.nulls_first) for value, part in zip(key, scan.codec.columns)])
    return msgspec.structs.replace(query, tree=replace(tree, order=order))


def _with_key(select: Select, key: list[Scalar]) -> tuple[Select, list[Scalar]]:
    """Pass the key through the queries in a FROM.  Return the SELECT, and the columns under which it sees the key."""
    item = select.first
    if not (isinstance(item, Derived) and isinstance(item.query, Select)):
        return select, key
    inner, key = _with_key(item.query, key)
    values = dict(inner.outputs)
    is_simple = inner.is_plain and not any(each.is_star or each.sub_queries for each in (select, inner))
    if is_simple and not has_volatile(inner) and stays_small(select.scalars(), values):
        # Only a single SELECT streams in key order without a sort, and the optimiser does not merge computed columns.
        merged = with_own_scalars(select, lambda scalar: with_columns(scalar, values))
        return replace(merged, first=inner.first, where=conjunction([*conjuncts_of(inner.where), *conjuncts_of(merged.where)])), key
    outputs = [Output(f"{item.name}_key{at}", value) for at, value in enumerate(key)]
    return replace(select, first=replace(item, query=inner.with_more(outputs))), [column_for(name, value) for name, value in outputs]
