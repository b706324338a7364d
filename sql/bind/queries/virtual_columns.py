"""Binds virtual generated columns.  Stored rows have NULL in such a column, and every reader gets its expression instead.

    in FROM                              t  ─▶  (SELECT *, a * 2 AS v FROM t)      so outer joins and groups see a column
    in the table that a statement writes, in constraints, policies and WHEN        the expression replaces the name

Invariants:
- An expression is computed only if the statement uses its column.
- Reading such a column needs the right on it, and none on the columns in its expression.

Not here: where a table may have one (`dsdb.sql.bind.definitions.virtual_columns`).
"""

from collections import Counter
from collections.abc import Sequence, Set

from msgspec.structs import replace

from dsdb.sql.bind.queries.scope import QueryScope, Relation, RelationColumn
from dsdb.sql.bind.scalars.binder import BindContext
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.collations import in_locale
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.bind.stored.notes import noting
from dsdb.sql.bind.stored.reading import stored_tree
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.functions.formats import in_formats
from dsdb.sql.ir.relational import Select
from dsdb.sql.ir.rewriting import Tree, find_relations, nodes_in, with_columns
from dsdb.sql.ir.scalars import ColumnRef, Scalar
from dsdb.sql.types.sql_type import CastContext
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS


def virtual_values(table: TableDescriptor, columns: Sequence[RelationColumn], context: BindContext) -> dict[int, Scalar]:
    """Bind the expressions of a table's virtual columns, by position.  columns: those of the table, under any names."""
    texts = {at: each.generated for at, each in enumerate(table.columns) if each.is_virtual and each.generated}
    if not texts:
        return {}
    own = tuple([replace(found, name=each.name, hidden=each.conversion is not None) for found, each in zip(columns, table.columns)])
    scope, context = QueryScope((Relation(alias=table.name, columns=own),), own), context.within(Use.GENERATED.value)
    context.is_fixed, context.access = True, None
    assert context.names is not None, "a statement has them"
    database = context.names.catalog.database_by_id(context.names.database_id)
    # A definition that is being stored must not take notes of these texts.
    with in_formats(DEFAULT_FORMATS), in_locale(None if database is None else database.locale), noting():
        bound = {at: bind_scalar(stored_tree(text, Use.GENERATED, table, context.names), scope, context) for at, text in texts.items()}
        return {at: coerce(value, table.columns[at].type.unkeyed, CastContext.ASSIGNMENT) for at, value in bound.items()}


def with_virtual_values(bound: Scalar, table: TableDescriptor, scope: QueryScope, context: BindContext) -> Scalar:
    """Put expressions in place of the virtual columns in a scalar.  scope: each of its relations is a row of the table."""
    for relation in scope.relations:
        if values := virtual_values(table, relation.columns, context):
            bound = with_columns(bound, {relation.columns[at].duckdb_name: value for at, value in values.items()})
    return bound


def named_columns(trees: Sequence[Tree], virtual: Set[str]) -> set[str]:
    """Return the DuckDB names that some trees use outside the expressions of some virtual columns."""

    def uses(trees: Sequence[Tree]) -> Counter[str]:
        return Counter([node.name for tree in trees for node in nodes_in(tree) if isinstance(node, ColumnRef)])

    outputs = [output for tree in trees for select in find_relations(tree, Select) if select.is_star for output in select.outputs]
    return set(uses(trees) - uses([value for name, value in outputs if name in virtual]))
