"""SET of UPDATE and ON CONFLICT: which columns get which expressions.

SET a = 1, (b, c) = (2, DEFAULT)  ─▶  (position of a, 1), (position of b, 2), (position of c, DEFAULT)
SET a[1] = 5, c.f = 6             ─▶  (position of a, a with that item), (position of c, c with that field); see `parts`
"""

from collections.abc import Callable, Sequence

from sqlglot import exp

from dsdb.sql.bind.literal_parameters import slot_of
from dsdb.sql.bind.queries.scope import RelationColumn
from dsdb.sql.bind.scalars.coerce import coerce_unchecked
from dsdb.sql.bind.scalars.records import without_stars
from dsdb.sql.bind.writes.parts import Step, split_target, with_part
from dsdb.sql.bind.writes.written_relation import WrittenRelation
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, GeneratedAlwaysError, SqlSyntaxError
from dsdb.sql.ir.scalars import Scalar, is_literal
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, find
from dsdb.sql.types.sql_type import NUMERIC


def assigned(bound: Scalar, node: exp.Expr | None, column: ColumnDescriptor) -> Scalar:
    """Cast a bound value to the type of the column that gets it.  `RowRules` checks its domains.

    node: the value as parsed.  Raises DatatypeMismatchError.
    """
    if is_literal(bound) and node is not None and node.is_number and bound.type.name is NUMERIC.name and column.type.is_numeric:
        bound = slot_of(bound).without_digits(bound)
    try:
        return coerce_unchecked(bound, column.type)
    except DatatypeMismatchError:
        raise _mismatch(column, bound.type.plain, node) from None


def _mismatch(column: ColumnDescriptor | RelationColumn, given: object, node: exp.Expr | None) -> DatatypeMismatchError:
    message = (
        f'column "{column.name}" is of type {column.type if column.type.domain else column.type.general_name} '
        f"but expression is of type {given}"
    )
    return DatatypeMismatchError(message, hint="You will need to rewrite or cast the expression.", position=position_of(node))


def is_default(node: exp.Expr) -> bool:
    """Tell whether an expression is the word DEFAULT, perhaps in parentheses."""
    while isinstance(node, exp.Paren):
        node = node.this
    if isinstance(node, exp.Var):
        return node.name.upper() == "DEFAULT"
    return isinstance(node, exp.Column) and len(node.parts) == 1 and node.name == "default" and not node.this.args.get("quoted")


def generated_always(column: ColumnDescriptor, what: str) -> GeneratedAlwaysError:
    """Return the error for a value of a GENERATED ALWAYS column.  what: begins with a verb, as in `update`."""
    if column.generated is None:
        detail = f'Column "{column.name}" is an identity column defined as GENERATED ALWAYS.'
    else:
        detail = f'Column "{column.name}" is a generated column.'
    if what == "update":
        return GeneratedAlwaysError(f'column "{column.name}" can only be updated to DEFAULT', detail=detail)
    return GeneratedAlwaysError(f'cannot {what} column "{column.name}"', detail=detail)


def assignments(nodes: Sequence[exp.Expr], target: WrittenRelation, bind: Callable[[exp.Expr], Scalar]) -> list[tuple[int, exp.Expr]]:
    """Return (position, expression) for each column in SET.  Raises UndefinedColumnError; SqlSyntaxError for a column that is set twice."""
    pairs: list[tuple[RelationColumn, exp.Expr]] = []
    changed: dict[RelationColumn, exp.Expr] = {}
    """The new value of each row, array or document of which SET names parts."""
    for node in nodes:
        if not isinstance(node, exp.EQ):
            raise SqlSyntaxError("SET takes column = expression", position=position_of(node))
        names: list[exp.Expr] = [node.this]
        values: list[exp.Expr] = [node.expression]
        if isinstance(node.this, exp.Tuple | exp.Paren):
            names = list(node.this.expressions) or [node.this.this]
            row = node.expression
            values = _values_of(row, len(names), bind)
            if len(names) != len(values):
                raise SqlSyntaxError("number of columns does not match number of values", position=position_of(node))
        for (named, steps), value in zip(map(split_target, names), values):
            column = target.column(named)
            if steps:
                old = exp.column(exp.to_identifier(named.name, quoted=True), exp.to_identifier(target.relation.alias, quoted=True))
                changed[column] = assign_part(changed.get(column, old), column, steps, value)
            else:
                pairs.append((column, value))
    pairs += changed.items()
    for column, value in pairs:
        if isinstance(value.unnest(), exp.Column | exp.Dot | exp.Star) and value.unnest().is_star and not column.type.is_row:
            raise _mismatch(column, "record", value)
    return list(zip(target.positions([column for column, _ in pairs]), [value for _, value in pairs]))


def assign_part(old: exp.Expr, column: RelationColumn, steps: Sequence[Step], value: exp.Expr) -> exp.Expr:
    """Return the expression for a column of which a part gets a value.  Raises SqlErrors."""
    if is_default(value):
        part = "a subfield" if isinstance(steps[-1], str) else "an array element"
        raise FeatureNotSupportedError(f"cannot set {part} to DEFAULT", position=position_of(value))
    return with_part(old, column.name, column.type, steps, value)


def _values_of(row: exp.Expr, count: int, bind: Callable[[exp.Expr], Scalar]) -> list[exp.Expr]:
    if isinstance(row, exp.Tuple) or (isinstance(row, exp.Anonymous) and row.name == "row"):
        return without_stars(row.expressions, bind)
    return [row.this] if isinstance(row, exp.Paren) else _columns_of(row, count)


def _columns_of(row: exp.Expr, count: int) -> list[exp.Expr]:
    """Return a scalar sub-query for each of the `count` columns of a sub-query."""
    if not isinstance(row, exp.Subquery):
        raise SqlSyntaxError("a row of expressions or a sub-query is wanted", position=position_of(row))
    outputs = row.this.expressions if isinstance(row.this, exp.Select) else []
    if outputs and len(outputs) != count and find(row.this, exp.Star) is None:
        raise SqlSyntaxError("number of columns does not match number of values", position=position_of(row))
    names = [f"column{number}" for number in range(1, count + 1)]
    parts: list[exp.Expr] = []
    for name in names:
        alias = exp.TableAlias(this=exp.to_identifier("row"), columns=[exp.to_identifier(each) for each in names])
        source = exp.Subquery(this=copy_of(row.this), alias=alias)
        query = exp.Select(expressions=[exp.column(name, "row")], from_=exp.From(this=source))
        parts.append(exp.Subquery(this=query))
    return parts
