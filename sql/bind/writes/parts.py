"""Assignments to parts of a column: fields of a row, items of an array, members of a document.

    SET c.f = 1, c.g.h = 2       ─▶  WITH_FIELD(WITH_FIELD(c, 1, 'f'), 2, 'g', 'h')
    SET a[1].f = 5               ─▶  WITH_ITEM(a, WITH_FIELD(a[1], 5, 'f'), 1)
    SET a[1:2][3:4] = b          ─▶  WITH_SLICE(a, b, 1, 2, 3, 4)
    SET doc['k'][0] = '1'        ─▶  WITH_MEMBER(doc, 'k', ARRAY['0'], '1')
    SET pairs['k'] = 'v'         ─▶  WITH_KEY(pairs, 'k', 'v')
    INSERT (c.f, c.g) …          ─▶  the same, beginning with NULL

The results are parsed trees.  Users cannot write these calls, because function names are folded to lower case.
"""

from collections.abc import Sequence
from itertools import takewhile
from typing import TypeAlias

from sqlglot import exp

from dsdb.sql.bind.scalars.arrays import hstore_key, slice_ends
from dsdb.sql.errors import DatatypeMismatchError, SqlSyntaxError, UndefinedColumnError
from dsdb.sql.functions.arrays.subscripts import OMITTED
from dsdb.sql.parse.parser import parse_type, position_of
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.array_format import check_dimensions
from dsdb.sql.types.sql_type import SqlType, TypeName, array_of

Step: TypeAlias = str | exp.Expr
"""The name of a field, or a subscript."""


def split_target(node: exp.Expr) -> tuple[exp.Expr, list[Step]]:
    """Return the column of a target such as `a[1].f`, and the steps to its part.  Raises SqlSyntaxError."""
    steps: list[Step] = []
    while isinstance(node, exp.Dot) or (isinstance(node, exp.Bracket) and len(node.expressions) == 1):
        steps.insert(0, node.expression.name if isinstance(node, exp.Dot) else node.expressions[0])
        node = node.this
    if isinstance(node, exp.Column) and len(node.parts) > 1:
        return node.parts[0], [*(part.name for part in node.parts[1:]), *steps]
    if steps and not isinstance(node, exp.Column | exp.Identifier):
        raise SqlSyntaxError("SET takes column = expression", position=position_of(node))
    return node, steps


def with_part(old: exp.Expr, name: str, type_: SqlType, steps: Sequence[Step], value: exp.Expr) -> exp.Expr:
    """Return the call that replaces a part of a value.  name: of its column or field.  Raises SqlErrors."""
    if not steps:
        return value
    first = steps[0]
    if isinstance(first, str):
        return _with_field(old, name, type_, steps, value)
    subscripts = [step for step in steps if not isinstance(step, str)]
    if type_.name is TypeName.JSONB and len(subscripts) == len(steps):
        return _with_member(old, subscripts, value)
    if type_.name is TypeName.HSTORE and len(subscripts) == len(steps):
        texts = [exp.Cast(this=each, to=parse_type("text")) for each in (hstore_key(subscripts), value)]
        return exp.Anonymous(this="WITH_KEY", expressions=[old, *texts])
    if type_.element is None:
        message = f"cannot subscript type {type_.general_name} because it does not support subscripting"
        raise DatatypeMismatchError(message, position=position_of(first))
    return _with_items(old, name, type_.element, steps, value)


def _with_items(old: exp.Expr, name: str, element: SqlType, steps: Sequence[Step], value: exp.Expr) -> exp.Expr:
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


def _with_field(old: exp.Expr, name: str, type_: SqlType, steps: Sequence[Step], value: exp.Expr) -> exp.Expr:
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
