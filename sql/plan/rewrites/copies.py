"""Copies a query under new DuckDB names, so that a rule can use it a second time, with other conditions."""

from dataclasses import replace

import msgspec

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.ir.relational import (
    Block,
    CommonTable,
    CteReference,
    Derived,
    Expansion,
    Output,
    Query,
    Relational,
    SubQuery,
    TableInput,
    ValuesList,
)
from dsdb.sql.ir.rewriting import find_relations, relations_in, rewritten, transformed, with_own_scalars
from dsdb.sql.ir.scalars import ColumnRef, Scalar
from dsdb.sql.plan.rewrites.context import Context

_NAMED = (TableInput, CteReference, CommonTable, Derived, Expansion, ValuesList)


def may_copy(query: Query, context: Context) -> bool:
    """Tell whether a query may run twice, and reads only stored tables."""
    sources = [context.sources[table.name] for table in find_relations(query, TableInput)]
    if not all(type(source) is BaseSource and source.is_stored for source in sources):
        return False
    # The step of a recursive query may name that query only once.
    is_recursive = any(each.target in context.recursions for each in find_relations(query, CteReference))
    return not is_recursive and not context.must_run_once(query)


def copied(query: Query, context: Context) -> Query:
    """Return a query that `may_copy`, with new names for all that it defines.  It still refers to the same outer queries."""
    nodes = relations_in(query)
    defined = [name for node in nodes for name in (*node.columns, *([node.name] if isinstance(node, _NAMED) else ()))]
    names = context.renamed(dict.fromkeys(defined))

    def column(part: Scalar) -> Scalar | None:
        if not isinstance(part, ColumnRef) or part.name not in names:
            return part if isinstance(part, SubQuery) else None
        return msgspec.structs.replace(part, name=names[part.name])

    def scalar(value: Scalar) -> Scalar:
        return rewritten(value, column)

    def relation(node: Relational) -> Relational:
        node = with_own_scalars(node, scalar)
        if isinstance(node, Block):
            node = replace(node, outputs=tuple([Output(names[name], value) for name, value in node.outputs]))
        if isinstance(node, CteReference):
            node = replace(node, target=names.get(node.target, node.target))
        if isinstance(node, TableInput | CteReference | CommonTable | ValuesList):
            return replace(node, name=names[node.name], columns=tuple([names[name] for name in node.columns]))
        return replace(node, name=names[node.name]) if isinstance(node, Derived | Expansion) else node

    for table in dict.fromkeys(node.name for node in nodes if isinstance(node, TableInput)):
        source = context.sources[table].copy()
        source.input_name, source.positions = names[table], {names[name]: at for name, at in source.positions.items()}
        source.columns = tuple([msgspec.structs.replace(each, duckdb_name=names[each.duckdb_name]) for each in source.columns])
        source.filters, source.policy = list(map(scalar, source.filters)), source.policy and scalar(source.policy)
        source.operands = list(map(scalar, source.operands))
        context.sources[source.input_name] = source
    return transformed(query, relation)
