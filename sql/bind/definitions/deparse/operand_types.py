"""Annotates the nodes of a stored tree with their types, which only the binder can determine.

    `annotate_types` a tree ─▶ the binder binds a copy, and fills the shared `Annotation` of each node ─▶ `annotated_type`

Invariants:
- A node that the binder has not reached, or that was added later, has the type UNKNOWN.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress

from dsdb.sql.bind.stored.notes import ANNOTATION, Annotation, annotation_of, noting
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.dialect.chains import set_operation_chain
from dsdb.sql.parse.dialect.nodes import without_parentheses
from dsdb.sql.parse.trees import copy_of, walk
from dsdb.sql.types.sql_type import UNKNOWN, SqlType
from dsdb.sqlglot_copy import exp


def annotate_types(tree: exp.Expr, bind: Callable[[exp.Expr], object], parameters: Sequence[SqlType] = ()) -> None:
    """Find the types of a tree's nodes.  bind: binds a copy in its context; parameters: the types of positional parameters."""
    for node in walk(tree):
        ANNOTATION.set(node, Annotation(parameters[int(node.name) - 1].evaluated if isinstance(node, exp.Parameter) else UNKNOWN))
    # With notes, the binder leaves calls as they are, and plans no locks.
    with noting(), suppress(SqlError):
        bind(copy_of(tree))


def annotated_type(node: exp.Expr) -> SqlType:
    """Return the type of a node.  That of ANY, ALL or a sub-query is the type of the values that it gives."""
    node = without_parentheses(node)
    if (values := quantified(node)) is not None:
        return annotated_type(values) if is_query(values) else annotated_type(values).element or UNKNOWN
    if is_query(node):
        return next(iter(column_types(node)), UNKNOWN)
    return UNKNOWN if (annotation := annotation_of(node)) is None else annotation.type


def is_query(node: exp.Expr) -> bool:
    """Tell whether a node is a sub-query."""
    return isinstance(node, exp.Query | exp.Values)


def quantified(node: exp.Expr) -> exp.Expr | None:
    """Return the array or query of ANY, SOME or ALL; None for other nodes."""
    return without_parentheses(node.this) if isinstance(node, exp.Any | exp.All) else None


def column_types(query: exp.Expr) -> list[SqlType]:
    """Return the types of a query's columns.  Where its branches differ, the built-in type wins, as `text` does beside `citext`."""
    if isinstance(query, exp.Subquery | exp.Paren):
        return column_types(query.this)
    if isinstance(query, exp.SetOperation):
        chain = set_operation_chain(query)
        rows = [column_types(chain[0].this), *[column_types(link.expression) for link in chain]]
    elif isinstance(query, exp.Values):
        rows = [list(map(annotated_type, row.expressions if isinstance(row, exp.Tuple) else [row])) for row in query.expressions]
    else:
        rows = [[annotated_type(item.unalias()) for item in query.expressions]]
    return [min(types, key=lambda type_: (type_ == UNKNOWN, type_.definition.extension is not None)) for types in zip(*rows)]
