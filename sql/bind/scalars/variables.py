"""Binds the variables of routines, which are parameters of their statements (`dsdb.sql.bind.statements.nested`).

Invariants:
- Only queries and changes of rows have variables, also within EXPLAIN, DECLARE, CALL and CREATE TABLE … AS.
"""

from collections.abc import Callable
from typing import ClassVar, TypeAlias

import msgspec

from dsdb.sql.bind.facts import KEEPS_OIDS, VARIABLE
from dsdb.sql.bind.scalars.binder import Binder, parameter_node, rule
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.routines.casts import with_user_cast
from dsdb.sql.bind.scalars.special_syntax import cast_to, with_clock
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.errors import AmbiguousColumnError, DatatypeMismatchError, UndefinedColumnError, UndefinedParameterError, UndefinedTableError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.scalars import Parameter, Scalar
from dsdb.sql.parse.parser import DeclareStatement, ExplainStatement, ParsedStatement, position_of
from dsdb.sql.parse.session.calls import CallStatement
from dsdb.sql.parse.trees import find_all
from dsdb.sql.types.sql_type import TEXT, SqlType
from dsdb.sqlglot_copy import exp

_Name: TypeAlias = tuple[str, ...]
_replace = msgspec.structs.replace


def mark_variables(
    statement: ParsedStatement, is_variable: Callable[[_Name], bool], conflict: str
) -> tuple[ParsedStatement, tuple[_Name, ...]]:
    """Give each variable in a statement's tree a parameter.  Return the statement, and the variables by the order of these.

    Raises UndefinedParameterError.
    """
    tree = statement.tree
    if isinstance(tree, ExplainStatement):
        inner, names = mark_variables(tree.statement, is_variable, conflict)
        return _replace(statement, tree=_replace(tree, statement=inner), parameters=len(names)), names
    if isinstance(tree, DeclareStatement):
        inner, names = mark_variables(tree.query, is_variable, conflict)
        return _replace(statement, tree=_replace(tree, query=inner), parameters=len(names)), names
    part = tree.query if isinstance(tree, CallStatement) else statement.row_tree
    if not isinstance(part, exp.Expr):
        return statement, ()
    numbers: dict[_Name, int] = {}
    for node in list(part.find_all(exp.Column, exp.Parameter, bfs=False)):
        if isinstance(node, exp.Parameter):
            name: _Name = (f"${node.this.this}",)
            if not is_variable(name):
                raise UndefinedParameterError(f"there is no parameter {name[0]}", position=position_of(node))
            node.this.set("this", str(numbers.setdefault(name, len(numbers) + 1)))
        elif isinstance(node, exp.Column) and is_variable(name := tuple([each.name for each in node.parts])):
            _mark(node, numbers.setdefault(name, len(numbers) + 1), conflict)
    return _replace(statement, parameters=len(numbers)), tuple(numbers)


def _mark(node: exp.Column, number: int, conflict: str) -> None:
    if not isinstance(node.this, exp.Star):
        VARIABLE.set(node, (number, conflict))
        return
    query = node.find_ancestor(exp.Select, exp.Update, exp.Delete)
    if query is None or all(each.alias_or_name != node.table for each in find_all(query, exp.Table, exp.Subquery)):
        node.replace(exp.Dot(this=exp.Paren(this=exp.Parameter(this=exp.Literal.number(number))), expression=exp.Star()))


def with_outer_columns(tree: exp.Expr, column_of: Callable[[int], exp.Column]) -> exp.Expr:
    """Change a marked query so that columns of an outer query replace its parameters, and return it."""
    for node in list(tree.find_all(exp.Column, exp.Parameter)):
        if isinstance(node, exp.Parameter):
            node.replace(column_of(int(node.this.this)))
        elif (marked := VARIABLE.get(node)) is not None and isinstance(marked[0], int):
            VARIABLE.set(node, (column_of(marked[0]), marked[1]))
    return tree


def keeping_oids(statement: ParsedStatement) -> ParsedStatement:
    """Mark a nested statement as one whose rows go to variables.  This changes its tree."""
    if isinstance(statement.tree, exp.Expr):
        KEEPS_OIDS.put(statement.tree)
    return _replace(statement, key=(statement.key, KEEPS_OIDS))


def bind_variable(node: exp.Column, binder: Binder) -> Scalar | None:
    """Bind a name that is marked as a variable; None if it means a column.  Raises AmbiguousColumnError."""
    number, conflict = VARIABLE.of(node)
    parts = tuple([part.name for part in node.parts])
    if conflict != "use_variable":
        try:
            binder.scope.resolve(parts, position_of(node))
        except UndefinedColumnError, UndefinedTableError:
            pass
        else:
            if conflict == "use_column":
                return None
            detail = "It could refer to either a PL/pgSQL variable or a table column."
            raise AmbiguousColumnError(f'column reference "{".".join(parts)}" is ambiguous', detail=detail, position=position_of(node))
    if isinstance(number, exp.Expr):
        return binder.bind(number)
    if isinstance(number, Scalar):
        if (notes := current_notes()) is not None:
            notes.variables.add(position_of(node))
        return number
    type_ = binder.context.parameters.get(number)
    return parameter_node(number, type_, binder.context.parameters, is_variable=True).exposing(type_)


class Assigned(exp.Expression):
    """A parsed value that is converted to a type, as by an assignment of PL/pgSQL."""

    arg_types: ClassVar = {"this": True, "expression": True}

    @property
    def target(self) -> SqlType:
        """The type."""
        target: SqlType = self.expression
        return target


def assignment_query(target: SqlType) -> exp.Select:
    """Return a query that converts its parameter to a type."""
    query = exp.Select(expressions=[Assigned(this=exp.Parameter(this=exp.Literal.number(1)), expression=target)])
    KEEPS_OIDS.put(query)
    return query


@rule(Assigned)
def _bind_assigned(node: Assigned, binder: Binder) -> Scalar:
    value, target = binder.bind(node.this), node.target
    if isinstance(value, Parameter):
        value = msgspec.structs.replace(value, is_variable=True)
    value = with_user_cast(value, None, target, CastContext.ASSIGNMENT, binder)
    try:
        return coerce(value, target, CastContext.ASSIGNMENT)
    except DatatypeMismatchError:
        # Only the last step has the target's length, because an explicit cast would cut the value.
        return coerce(cast_to(with_clock(cast_to(value, TEXT), target, binder), target.base.plain), target, CastContext.ASSIGNMENT)
