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

from collections.abc import Collection, Iterator, Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import column, type_of
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.scalars.calls import contains_aggregate
from dsdb.sql.plan.block_rows import BlockRows, block_rows, has_query, written_out
from dsdb.sql.plan.partial import PartialQuery, Partitioning
from dsdb.sql.types.sql_type import TypeName

HASHED_TYPES = (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT, TypeName.TEXT, TypeName.DATE)
SORTED_TYPES = (*HASHED_TYPES, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ)
"""Types that Arrow and the engine sort alike."""

_CLAUSES = frozenset({"expressions", "from_", "joins", "where", "group", "having", "distinct", "order", "limit", "offset", "kind"})


def repartition_blocks(tree: exp.Query, sources: Sequence[BaseSource], taken: Collection[str]) -> dict[str, PartialQuery]:
    """Move blocks that can run over parts out of a bound query, in place; return their queries by the input names of leaves.

    taken: leaves that already have other work.
    """
    by_name = {source.input_name: source for source in sources if source.input_name not in taken}
    found: dict[str, PartialQuery] = {}
    for block in reversed(list(tree.find_all(exp.Select))):
        rows = block_rows(block, by_name)
        if rows is None or len(rows.sources) != 1 or not _is_own(block, rows):
            continue
        [name] = rows.sources
        if name in found:
            # The block inside was moved, so this one no longer sees the table's rows.
            continue
        partitioning = _parting(block, by_name[name]) or (_sorting(block, by_name[name]) if block is tree else None)
        if partitioning is not None:
            found[name] = _taken_out(block, name, partitioning)
    return found


def _is_own(block: exp.Select, rows: BlockRows) -> bool:
    """Return whether a block depends only on its own rows, and has only outputs that leaves can give."""
    parts = list(_parts(block))
    if any(value and name not in _CLAUSES for name, value in block.args.items()) or any(map(has_query, parts)):
        return False
    if not all(isinstance(output, exp.Alias) for output in block.expressions):
        return False
    known = rows.columns | {output.alias for output in block.expressions}
    if any(node.name not in known for part in parts for node in part.find_all(exp.Column)):
        return False
    distinct = block.args.get("distinct")
    if distinct is not None and (distinct.args.get("on") or block.args.get("order")):
        return False
    return not any(type_of(output.this).name is TypeName.INTERVAL for output in block.expressions)


def _parts(block: exp.Select) -> Iterator[exp.Expr]:
    yield from block.expressions
    yield from (part for name in ("group", "having", "order") if (part := block.args.get(name)) is not None)


def _parting(block: exp.Select, source: BaseSource) -> Partitioning | None:
    """Return the columns that all windows and groups of a block have in common; None if there are none."""
    group = block.args.get("group")
    together = [window.args.get("partition_by") or () for part in _parts(block) for window in part.find_all(exp.Window)]
    if group is not None:
        if any(value and name != "expressions" for name, value in group.args.items()):
            return None
        together.append(group.expressions)
    elif any(map(contains_aggregate, _parts(block))):
        return None
    if not together:
        return None
    shared = set.intersection(*({node.name for node in nodes if isinstance(node, exp.Column)} for nodes in together))
    columns = tuple(name for name in source.positions if name in shared and _is_among(source, name, HASHED_TYPES))
    return Partitioning(columns=columns) if columns else None


def _sorting(block: exp.Select, source: BaseSource) -> Partitioning | None:
    """Return the first column of a sort; None without a sort, or if a LIMIT wants only the first rows."""
    order = block.args.get("order")
    if order is None or any(block.args.get(name) for name in ("distinct", "limit", "offset")):
        return None
    first = order.expressions[0]
    by = written_out(first.this, block)
    if not isinstance(by, exp.Column) or by.name not in source.positions or not _is_among(source, by.name, SORTED_TYPES):
        return None
    return Partitioning(
        columns=(by.name,), is_sorted=True, descending=bool(first.args.get("desc")), nulls_first=bool(first.args.get("nulls_first"))
    )


def _is_among(source: BaseSource, name: str, types: Collection[TypeName]) -> bool:
    type_ = source.table.columns[source.positions[name]].type
    return type_.name in types and not type_.has_key_bytes


def _taken_out(block: exp.Select, name: str, partitioning: Partitioning) -> PartialQuery:
    """Move the work over rows out of a block; return it."""
    outputs = [output.copy() for output in block.expressions]
    own, order = {output.alias for output in outputs}, block.args.get("order")
    if order is not None and not partitioning.is_sorted:
        for number, element in enumerate(order.expressions):
            if not (isinstance(element.this, exp.Column) and element.this.name in own):
                by = exp.alias_(written_out(element.this, block), f"o{number}_{name}", copy=False)
                outputs.append(by)
                element.set("this", column(by.alias, type_of(by.this), nullable=True, ordinal=0))
    query = exp.Select(expressions=outputs)
    for clause in ("from_", "joins", "where", "group", "having", *(("order",) if partitioning.is_sorted else ())):
        query.set(clause, block.args.get(clause))
        block.set(clause, None)
    given = [column(output.alias, type_of(output.this), nullable=True, ordinal=0) for output in block.expressions]
    block.set("expressions", [exp.alias_(node, node.name, copy=False) for node in given])
    block.set("from_", exp.From(this=exp.Table(this=exp.to_identifier(name))))
    return PartialQuery(query=query, columns=tuple((output.alias, type_of(output.this)) for output in outputs), partitioning=partitioning)
