"""SET of UPDATE and ON CONFLICT: which columns get which expressions.

SET a = 1, (b, c) = (2, DEFAULT)  ─▶  (position of a, 1), (position of b, 2), (position of c, DEFAULT)
SET a[1] = 5, a[2] = 6            ─▶  (position of a, WITH_ITEM(WITH_ITEM(a, 1, 5), 2, 6))
SET doc['k'][0] = '1'             ─▶  (position of doc, WITH_MEMBER(doc, 'k', ARRAY['0'], '1'))
"""

from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import is_literal, type_of
from dsdb.sql.bind.queries.scope import RelationColumn
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.writes.written_relation import WrittenRelation
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, GeneratedAlwaysError, SqlSyntaxError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.parse.parser import parse_type, position_of
from dsdb.sql.types.sql_type import NUMERIC, TypeName


def assigned(bound: exp.Expr, node: exp.Expr | None, column: ColumnDescriptor) -> exp.Expr:
    """Cast a bound value to the type of the column that gets it.  node: the value as parsed.  Raises DatatypeMismatchError."""
    if is_literal(bound) and node is not None and node.is_number and type_of(bound).name is NUMERIC.name and column.type.is_numeric:
        bound = bound.meta["literal"].without_digits(bound)
    try:
        return coerce(bound, column.type, CastContext.ASSIGNMENT)
    except DatatypeMismatchError:
        raise _mismatch(column, type_of(bound).plain, node) from None


def _mismatch(column: ColumnDescriptor | RelationColumn, given: object, node: exp.Expr | None) -> DatatypeMismatchError:
    message = f'column "{column.name}" is of type {column.type.plain} but expression is of type {given}'
    return DatatypeMismatchError(message, hint="You will need to rewrite or cast the expression.", position=position_of(node))


def is_default(node: exp.Expr) -> bool:
    """Tell whether an expression is the word DEFAULT."""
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


def assignments(nodes: Sequence[exp.Expr], target: WrittenRelation) -> list[tuple[int, exp.Expr]]:
    """Return (position, expression) for each column in SET.  Raises UndefinedColumnError; SqlSyntaxError for a column that is set twice."""
    pairs: list[tuple[RelationColumn, exp.Expr]] = []
    changed: dict[RelationColumn, exp.Expr] = {}
    """The new value of each array or document of which SET names parts."""
    for node in nodes:
        if not isinstance(node, exp.EQ):
            raise SqlSyntaxError("SET takes column = expression", position=position_of(node))
        names: list[exp.Expr] = [node.this]
        values: list[exp.Expr] = [node.expression]
        if isinstance(node.this, exp.Bracket):
            named, subscripts = _subscripted(node.this)
            column = target.column(named)
            old = exp.column(exp.to_identifier(named.name, quoted=True), exp.to_identifier(target.relation.alias, quoted=True))
            changed[column] = _with_part(changed.get(column, old), column, subscripts, node.expression)
            continue
        if isinstance(node.this, exp.Tuple | exp.Paren):
            names = list(node.this.expressions) or [node.this.this]
            row = node.expression
            values = _values_of(row, len(names))
            if len(names) != len(values):
                raise SqlSyntaxError("number of columns does not match number of values", position=position_of(node))
        pairs += [(target.column(name), value) for name, value in zip(names, values)]
    pairs += changed.items()
    for column, value in pairs:
        if isinstance(value.unnest(), exp.Column | exp.Dot | exp.Star) and value.unnest().is_star:
            raise _mismatch(column, "record", value)
    return list(zip(target.positions([column for column, _ in pairs]), [value for _, value in pairs]))


def _subscripted(node: exp.Expr) -> tuple[exp.Expr, list[exp.Expr]]:
    """Return the column of `a[1][2]`, and the subscripts."""
    subscripts: list[exp.Expr] = []
    while isinstance(node, exp.Bracket) and len(node.expressions) == 1:
        subscripts.insert(0, node.expressions[0])
        node = node.this
    if not isinstance(node, exp.Column):
        raise SqlSyntaxError("SET takes column = expression", position=position_of(node))
    return node, subscripts


def _with_part(old: exp.Expr, column: RelationColumn, subscripts: Sequence[exp.Expr], value: exp.Expr) -> exp.Expr:
    """Return the call that replaces a part of an array or a document."""
    first, *rest = subscripts
    if column.type.name is TypeName.JSONB:
        if any(isinstance(subscript, exp.Slice) for subscript in subscripts):
            raise DatatypeMismatchError("jsonb subscript does not support slices", position=position_of(first))
        steps = exp.Array(expressions=[exp.Cast(this=step, to=parse_type("text")) for step in rest])
        return exp.Anonymous(this="WITH_MEMBER", expressions=[old, first, exp.Cast(this=steps, to=parse_type("text[]")), value])
    if not column.type.is_array:
        message = f"cannot subscript type {column.type.plain} because it does not support subscripting"
        raise DatatypeMismatchError(message, position=position_of(first))
    if rest:
        raise FeatureNotSupportedError("arrays of several dimensions are not supported", position=position_of(first))
    return _with_items(old, first, value)


def _with_items(array: exp.Expr, subscript: exp.Expr, value: exp.Expr) -> exp.Expr:
    if not isinstance(subscript, exp.Slice):
        return exp.Anonymous(this="WITH_ITEM", expressions=[array, subscript, value])
    if subscript.this is None or subscript.args.get("expression") is None:
        raise FeatureNotSupportedError("a slice in SET needs both bounds", position=position_of(subscript))
    return exp.Anonymous(this="WITH_SLICE", expressions=[array, subscript.this, subscript.args["expression"], value])


def _values_of(row: exp.Expr, count: int) -> list[exp.Expr]:
    if isinstance(row, exp.Tuple) or (isinstance(row, exp.Anonymous) and row.name == "row"):
        return list(row.expressions)
    return [row.this] if isinstance(row, exp.Paren) else _columns_of(row, count)


def _columns_of(row: exp.Expr, count: int) -> list[exp.Expr]:
    """Return a scalar sub-query for each of the `count` columns of a sub-query."""
    if not isinstance(row, exp.Subquery):
        raise SqlSyntaxError("a row of expressions or a sub-query is wanted", position=position_of(row))
    outputs = row.this.expressions if isinstance(row.this, exp.Select) else []
    if outputs and len(outputs) != count and row.this.find(exp.Star) is None:
        raise SqlSyntaxError("number of columns does not match number of values", position=position_of(row))
    names = [f"column{number}" for number in range(1, count + 1)]
    parts: list[exp.Expr] = []
    for name in names:
        alias = exp.TableAlias(this=exp.to_identifier("row"), columns=[exp.to_identifier(each) for each in names])
        source = exp.Subquery(this=row.this.copy(), alias=alias)
        query = exp.Select(expressions=[exp.column(name, "row")], from_=exp.From(this=source))
        parts.append(exp.Subquery(this=query))
    return parts
