"""SET of UPDATE and ON CONFLICT: which columns get which expressions.

SET a = 1, (b, c) = (2, DEFAULT)  ─▶  (position of a, 1), (position of b, 2), (position of c, DEFAULT)
SET a[1] = 5, c.f = 6             ─▶  (position of a, a with that item), (position of c, c with that field); see `with_part`
"""

from collections.abc import Callable, Sequence
from itertools import takewhile
from typing import TypeAlias

from dsdb.sql.bind.facts import IS_BUILT_IN
from dsdb.sql.bind.literal_parameters import slot_of
from dsdb.sql.bind.queries.scope import QueryScope, RelationColumn
from dsdb.sql.bind.scalars.arrays import only_subscript, slice_ends
from dsdb.sql.bind.scalars.binder import BindContext, Binder
from dsdb.sql.bind.scalars.coerce import coerce_unchecked
from dsdb.sql.bind.scalars.records import without_stars
from dsdb.sql.bind.scalars.routines.casts import with_user_cast
from dsdb.sql.bind.scalars.scalar import USER_RULES
from dsdb.sql.bind.writes.written_relation import WrittenRelation
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, GeneratedAlwaysError, SqlSyntaxError, UndefinedColumnError
from dsdb.sql.functions.arrays.subscripts import OMITTED
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.scalars import Scalar, is_literal
from dsdb.sql.parse.dialect.nodes import HAS_PARENTHESES
from dsdb.sql.parse.parser import parse_type, position_of
from dsdb.sql.parse.trees import copy_of, find
from dsdb.sql.types.array_format import check_dimensions
from dsdb.sql.types.sql_type import NUMERIC, UNKNOWN, SqlType, TypeName, array_of
from dsdb.sqlglot_copy import exp

PathStep: TypeAlias = str | exp.Expr
"""The name of a field, or a subscript."""


def assigned(bound: Scalar, node: exp.Expr | None, column: ColumnDescriptor, context: BindContext | None = None) -> Scalar:
    """Cast a bound value to the type of the column that gets it.  `RowConstraints` checks its domains.

    node: the value as parsed.  context: None to use no cast of a user.  Raises DatatypeMismatchError.
    """
    names = None if context is None or bound.type.name is UNKNOWN.name or bound.type == column.type else context.names
    if context is not None and names is not None and names.casts() and not (node is not None and IS_BUILT_IN.is_on(node)):
        bound = with_user_cast(bound, node, column.type, CastContext.ASSIGNMENT, Binder(QueryScope((), ()), context, USER_RULES))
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
        if isinstance(value, exp.Column | exp.Dot | exp.Star) and value.is_star and not column.type.is_row:
            raise _mismatch(column, "record", value)
    return list(zip(target.positions([column for column, _ in pairs]), [value for _, value in pairs]))


def assign_part(old: exp.Expr, column: RelationColumn, steps: Sequence[PathStep], value: exp.Expr) -> exp.Expr:
    """Return the expression for a column of which a part gets a value.  Raises SqlErrors."""
    if is_default(value):
        part = "a subfield" if isinstance(steps[-1], str) else "an array element"
        raise FeatureNotSupportedError(f"cannot set {part} to DEFAULT", position=position_of(value))
    return with_part(old, column.name, column.type, steps, value)


def _values_of(row: exp.Expr, count: int, bind: Callable[[exp.Expr], Scalar]) -> list[exp.Expr]:
    if isinstance(row, exp.Tuple) or (isinstance(row, exp.Anonymous) and row.name == "row"):
        return without_stars(row.expressions, bind)
    return [row] if HAS_PARENTHESES.is_on(row) else _columns_of(row, count)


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


# ---- Fields, items and members ----


def split_target(node: exp.Expr) -> tuple[exp.Expr, list[PathStep]]:
    """Return the column of a target such as `a[1].f`, and the steps to its part.  Raises SqlSyntaxError."""
    steps: list[PathStep] = []
    while isinstance(node, exp.Dot) or (isinstance(node, exp.Bracket) and len(node.expressions) == 1):
        steps.insert(0, node.expression.name if isinstance(node, exp.Dot) else node.expressions[0])
        node = node.this
    if isinstance(node, exp.Column) and len(node.parts) > 1:
        return node.parts[0], [*(part.name for part in node.parts[1:]), *steps]
    if steps and not isinstance(node, exp.Column | exp.Identifier):
        raise SqlSyntaxError("SET takes column = expression", position=position_of(node))
    return node, steps


def with_part(old: exp.Expr, name: str, type_: SqlType, steps: Sequence[PathStep], value: exp.Expr) -> exp.Expr:
    """Return the call that replaces a part of a value.  name: of its column or field.  Raises SqlErrors.

        SET c.f = 1, c.g.h = 2       ─▶  WITH_FIELD(WITH_FIELD(c, 1, 'f'), 2, 'g', 'h')
        SET a[1].f = 5               ─▶  WITH_ITEM(a, WITH_FIELD(a[1], 5, 'f'), 1)
        SET a[1:2][3:4] = b          ─▶  WITH_SLICE(a, b, 1, 2, 3, 4)
        SET doc['k'][0] = '1'        ─▶  WITH_MEMBER(doc, 'k', ARRAY['0'], '1')
        SET pairs['k'] = 'v'         ─▶  WITH_KEY(pairs, 'k', 'v')
        INSERT (c.f, c.g) …          ─▶  the same, beginning with NULL

    The results are parsed trees.  Users cannot write these calls, because function names are folded to lower case.
    """
    if not steps:
        return value
    first = steps[0]
    if isinstance(first, str):
        return _with_field(old, name, type_, steps, value)
    subscripts = [step for step in steps if not isinstance(step, str)]
    if type_.name is TypeName.JSONB and len(subscripts) == len(steps):
        return _with_member(old, subscripts, value)
    if type_.name is TypeName.HSTORE and len(subscripts) == len(steps):
        texts = [exp.Cast(this=each, to=parse_type("text")) for each in (only_subscript(subscripts, type_), value)]
        return exp.Anonymous(this="WITH_KEY", expressions=[old, *texts])
    if type_.definition.part_type is not None and len(subscripts) == len(steps):
        return exp.Anonymous(this="WITH_PART", expressions=[old, _as_int(only_subscript(subscripts, type_)), value])
    if type_.element is None:
        message = f"cannot subscript type {type_.general_name} because it does not support subscripting"
        raise DatatypeMismatchError(message, position=position_of(first))
    return _with_items(old, name, type_.element, steps, value)


def _with_items(old: exp.Expr, name: str, element: SqlType, steps: Sequence[PathStep], value: exp.Expr) -> exp.Expr:
    subscripts = [step for step in takewhile(lambda step: not isinstance(step, str), steps) if not isinstance(step, str)]
    rest = steps[len(subscripts) :]
    check_dimensions(len(subscripts))
    if any(isinstance(subscript, exp.Slice) for subscript in subscripts):
        ends = [exp.Literal.number(OMITTED) if end is None else _as_int(end) for each in subscripts for end in slice_ends(each)]
        return exp.Anonymous(this="WITH_SLICE", expressions=[old, with_part(old, name, array_of(element), rest, value), *ends])
    item: exp.Expr = exp.Paren(this=copy_of(old)) if rest else value
    for subscript in subscripts if rest else ():
        item = exp.Bracket(this=item, expressions=[copy_of(subscript)])
    return exp.Anonymous(this="WITH_ITEM", expressions=[old, with_part(item, name, element, rest, value), *map(_as_int, subscripts)])


def _as_int(subscript: exp.Expr) -> exp.Expr:
    return exp.Cast(this=subscript, to=parse_type("int"))


def _with_field(old: exp.Expr, name: str, type_: SqlType, steps: Sequence[PathStep], value: exp.Expr) -> exp.Expr:
    path = [str(step) for step in takewhile(lambda step: isinstance(step, str), steps)]
    rest, position = steps[len(path) :], position_of(value)
    part = copy_of(old) if rest else exp.Null()
    for field in path:
        problem = f'cannot assign to field "{field}" of column "{name}" because'
        if type_.fields is None:
            raise DatatypeMismatchError(f"{problem} its type {type_.general_name} is not a composite type", position=position)
        if field not in type_.fields.names:
            raise UndefinedColumnError(f"{problem} there is no such column in data type {type_}", position=position)
        name, type_ = field, type_.fields.types[type_.fields.names.index(field)]
        part = exp.Dot(this=exp.Paren(this=part), expression=exp.to_identifier(field, quoted=True))
    return exp.Anonymous(this="WITH_FIELD", expressions=[old, with_part(part, name, type_, rest, value), *map(exp.Literal.string, path)])


def _with_member(old: exp.Expr, subscripts: Sequence[exp.Expr], value: exp.Expr) -> exp.Expr:
    first, *rest = subscripts
    if any(isinstance(subscript, exp.Slice) for subscript in subscripts):
        raise DatatypeMismatchError("jsonb subscript does not support slices", position=position_of(first))
    steps = exp.Array(expressions=[exp.Cast(this=step, to=parse_type("text")) for step in rest])
    return exp.Anonymous(this="WITH_MEMBER", expressions=[old, first, exp.Cast(this=steps, to=parse_type("text[]")), value])
