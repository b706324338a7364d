"""Splits queries for a repartition: windows, whole groups and sorts then run over parts that have all rows they need.

    SELECT c1, rank() OVER (PARTITION BY c2 ORDER BY c3) AS c4 FROM t1 ORDER BY c1

        repartition t1 by the hash of c2
        each part      SELECT c1 AS c5, rank() OVER (PARTITION BY c2 ORDER BY c3) AS c4 FROM t1
        gateway        SELECT c5, c4 FROM t1 ORDER BY c5

    SELECT c1, c2 FROM t1 ORDER BY c2

        repartition t1 by ranges of c2
        each part      SELECT c1, c2 FROM t1 ORDER BY c2
        gateway        SELECT c1, c2 FROM t1                the parts in order

Invariants:
- All rows of a window's partition, or of a group, are in one part.
- The block has the same result as over all rows; ties of a sort come in any order.

Not here: work over any part of the rows (`partial`); when a repartition pays (`distributed_joins`).
"""

from collections.abc import Collection, Sequence
from dataclasses import replace

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.ir.properties import group_aggregates
from dsdb.sql.ir.relational import GroupElement, Output, Relational, Select, TableInput, outputs_of
from dsdb.sql.ir.rewriting import column_names, has_query, transformed, with_columns, written_order
from dsdb.sql.ir.scalars import AggregateCall, ColumnRef, column_for
from dsdb.sql.plan.duckdb_plans.block_rows import BlockRows, block_rows, read_once
from dsdb.sql.plan.duckdb_plans.partial import PartialQuery, Partitioning, SplitQuery
from dsdb.sql.types.sql_type import TypeName

HASHED_TYPES = (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT, TypeName.TEXT, TypeName.DATE)
SORTED_TYPES = (*HASHED_TYPES, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ)
"""Types that Arrow and DuckDB sort alike."""


def repartition_blocks(parts: SplitQuery, sources: Sequence[BaseSource]) -> SplitQuery | None:
    """Move the blocks that can run over parts out of the gateway's query, for the leaves without other work.  None if there are none."""
    tree = parts.gateway
    by_name = {name: source for name, source in read_once(tree, sources).items() if name not in parts.partials and name not in parts.tails}
    found: dict[str, PartialQuery] = {}

    def moved(block: Relational) -> Relational:
        if (
            not isinstance(block, Select)
            or (rows := block_rows(block, by_name)) is None
            or len(rows.sources) != 1
            or not _is_self_contained(block, rows)
        ):
            return block
        [(name, source)] = rows.sources.items()
        partitioning = _hash_partitioning(block, source) or (_range_partitioning(block, source) if block is tree else None)
        # If the block inside was moved, this one no longer sees the table's rows.
        if partitioning is None or name in found:
            return block
        rest, query = _split_block(block, name, is_sorted=partitioning.is_sorted)
        found[name] = PartialQuery(query=query, partitioning=partitioning)
        return rest

    gateway = transformed(tree, moved)
    return SplitQuery(gateway, {**parts.partials, **found}, parts.tails) if found else None


def _is_self_contained(block: Select, rows: BlockRows) -> bool:
    """Return whether a block depends only on its own rows, and has only outputs that leaves can give."""
    if block.ctes or block.is_star or has_query(*block.results) or not column_names(block.results) <= rows.columns.union(block.columns):
        return False
    if block.distinct_on or (block.is_distinct and block.order):
        return False
    return not any(value.type.name is TypeName.INTERVAL for value in block.values)


def _hash_partitioning(block: Select, source: BaseSource) -> Partitioning | None:
    """Return the columns that all windows and groups of a block have in common; None if there are none."""
    together: list[Sequence[GroupElement]] = [
        node.over.partition for node in block.scalar_nodes if isinstance(node, AggregateCall) and node.over is not None
    ]
    if block.group:
        together.append(block.group)
    elif group_aggregates(*block.results):
        return None
    if not together:
        return None
    shared = set.intersection(*({node.name for node in nodes if isinstance(node, ColumnRef)} for nodes in together))
    columns = tuple(name for name in source.positions if name in shared and _is_among(source, name, HASHED_TYPES))
    return Partitioning(columns=columns) if columns else None


def _range_partitioning(block: Select, source: BaseSource) -> Partitioning | None:
    """Return the first column of a sort; None without a sort, or if a LIMIT wants only the first rows."""
    if not block.order or block.is_distinct or block.counts:
        return None
    by, is_descending, nulls_first = written_order(block)[0]
    if not isinstance(by, ColumnRef) or by.name not in source.positions or not _is_among(source, by.name, SORTED_TYPES):
        return None
    return Partitioning(columns=(by.name,), is_sorted=True, descending=is_descending, nulls_first=nulls_first)


def _is_among(source: BaseSource, name: str, types: Collection[TypeName]) -> bool:
    type_ = source.table.columns[source.positions[name]].type
    return type_.name in types and not type_.unkeyed.has_key_bytes


def _split_block(block: Select, name: str, *, is_sorted: bool) -> tuple[Select, Select]:
    """Move the work over rows out of a block.  Return the rest, and that work."""
    outputs, order = dict(block.outputs), [] if is_sorted else list(block.order)
    for number, element in enumerate(order):
        if not (isinstance(element.value, ColumnRef) and element.value.name in outputs):
            outputs[key := f"o{number}_{name}"] = with_columns(element.value, outputs)
            order[number] = element.of(column_for(key, element.value))
    query = replace(block.only_rows(outputs_of(outputs)), group=block.group, having=block.having, order=block.order if is_sorted else ())
    given = tuple([Output(output.name, column_for(*output)) for output in block.outputs])
    return replace(block.reading(TableInput(name, query.columns)), outputs=given, group=(), having=None, order=tuple(order)), query
