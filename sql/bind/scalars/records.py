"""Binds rows as values: ROW(a, b) or (a, b), as in SELECT DISTINCT (a, b); and the fields of what functions return: (jsonb_each(d)).key.

    (id, name)   ─▶   '(' || FIELD(id) || ',' || FIELD(name) || ')'          (7,"two words")

Invariants:
- The value of a row is its text.  So its columns have types whose equal values have equal texts, and rows have no order.

Not here: comparisons between two written rows, which compare column by column (`operators`).
"""

from collections.abc import Mapping
from typing import TypeVar

from sqlglot import exp

from dsdb.sql.bind.bound import call, constant, type_of
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.calls import shown
from dsdb.sql.bind.scalars.coerce import cast
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.set_functions import bind_set_columns, member_fields
from dsdb.sql.bind.scalars.special_syntax import record_fields
from dsdb.sql.errors import (
    FeatureNotSupportedError,
    InvalidSchemaNameError,
    UndefinedColumnError,
    UndefinedFunctionError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.sql_type import INT, RECORD, TEXT, TypeName

T = TypeVar("T")


@rule(exp.Tuple)
def bind_row(node: exp.Expr, binder: Binder) -> exp.Expr:
    """Bind a row."""
    texts = [constant("(", TEXT)]
    for part in node.expressions:
        value = binder.bind(part)
        type_ = type_of(value)
        if type_.is_float or type_.name in (TypeName.DECIMAL, TypeName.INTERVAL, TypeName.CHAR):
            raise FeatureNotSupportedError(
                f"a row as a value cannot have a column of type {type_}", hint="Select its columns one by one.", position=position_of(part)
            )
        texts += [make_call("FIELD", [shown(value)], None), constant(",", TEXT)]
    joined = make_call("concat", [*(texts[:-1] if len(texts) > 1 else texts), constant(")", TEXT)], None)
    return call(exp.Anonymous(this="RECORD", expressions=[joined]), "RECORD(text)", RECORD, nullable=False)


@rule(exp.Dot)
def _bind_dot(node: exp.Expr, binder: Binder) -> exp.Expr:
    schema, call = node.this, node.args["expression"]
    home = "information_schema" if call.name == "_pg_expandarray" else "pg_catalog"
    if isinstance(schema, exp.Identifier) and schema.name in (home, "pg_catalog") and isinstance(call, exp.Anonymous | exp.Explode):
        return binder.bind(call)
    if isinstance(schema, exp.Identifier) and isinstance(call, exp.Anonymous):
        if not binder.context.has_schema(schema.name):
            raise InvalidSchemaNameError(f'schema "{schema.name}" does not exist', position=position_of(node))
        raise UndefinedFunctionError(f"function {schema.name}.{call.name}() does not exist", position=position_of(node))
    if isinstance(schema, exp.Paren) and not isinstance(call, exp.Func):
        field = "*" if isinstance(call, exp.Star) else call.name
        if member_fields(schema):
            return _named(dict(bind_set_columns(schema.unnest(), schema.unnest().expressions, binder)), field, position_of(node))
        record = binder.bind(schema)
        if record_fields(record):
            return _field(record, field, position_of(node))
        if type_of(record).name is TypeName.RECORD:
            raise FeatureNotSupportedError("fields of a row as a value are not supported", position=position_of(node))
        raise WrongObjectTypeError(
            f"column notation .{field} applied to type {type_of(record)}, which is not a composite type",
            position=position_of(node),
        )
    raise FeatureNotSupportedError(f"{node.sql(dialect='postgres')} is not supported", position=position_of(node))


def _named(fields: Mapping[str, T], field: str, position: int | None) -> T:
    if field not in fields:
        raise UndefinedColumnError(f'column "{field}" not found in data type record', position=position)
    return fields[field]


def _field(record: exp.Expr, field: str, position: int | None) -> exp.Expr:
    fields = record_fields(record)
    type_ = _named(fields, field, position)
    value = make_call("SUBSCRIPT", [record, constant([*fields].index(field) + 1, INT)], position)
    return value if type_ is None or type_of(value) == type_ else cast(value, type_, explicit=True)
