"""Resolves the types in declarations, and notes those that a schema change may alter."""

from functools import lru_cache, partial

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.type_names import type_from
from dsdb.sql.catalog.stored.row_types import row_type_of
from dsdb.sql.errors import FeatureNotSupportedError, SqlError, SqlSyntaxError, UndefinedTableError
from dsdb.sql.parse.parser import parse_type
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.routines.plpgsql.scopes import Scope
from dsdb.sql.types.sql_type import SqlType

"""Those that sort by code point, as dsdb does."""
_parsed_type = lru_cache(maxsize=256)(parse_type)


def is_supported(type_: SqlType) -> bool:
    """Tell whether a variable can have a type: any but the pseudo-types other than `record`."""
    return not type_.is_pseudo or (type_.element or type_).is_row


def declared_type(declaration: syntax.Variable, scope: Scope) -> SqlType:
    """Return the type of a variable.  Raises SqlErrors."""
    type_ = _resolved(declaration.type, scope)
    if not is_supported(type_):
        raise FeatureNotSupportedError(f'variable "{declaration.name}" has pseudo-type {type_}')
    if declaration.collation is None:
        return type_
    assert scope.unit.binder is not None
    lookup = partial(_collated, type_, declaration.collation.parts)
    scope.unit.lookups.append((lookup, collated := lookup(scope.unit.binder)))
    return collated


def _collated(type_: SqlType, parts: tuple[str, ...], binder: StatementBinder) -> SqlType:
    return binder.names.collated(type_, parts)


def _resolved(written: syntax.Sql | syntax.CopiedType, scope: Scope) -> SqlType:
    unit = scope.unit
    assert unit.binder is not None
    if isinstance(written, syntax.Sql):
        lookup = partial(_named, written)
    elif written.is_row:
        lookup = partial(_row_type, written.name)
    elif (found := scope.find(written.name.parts)) is not None and not found.fields:
        return found.variable.type
    elif found is not None and (type_ := _field_type(found.variable.type, found.fields)) is not None:
        return type_
    else:
        lookup = partial(_column_type, written.name)
    type_ = lookup(unit.binder)
    item = type_.element or type_
    if isinstance(written, syntax.CopiedType) or type_.domain or item.domain or item.labels or item.fields or item.ranges:
        unit.lookups.append((lookup, type_))
    return type_


def _named(written: syntax.Sql, binder: StatementBinder) -> SqlType:
    try:
        return type_from(_parsed_type(written.text), binder.names.type)
    except SqlError as error:
        error.position = written.offset + 1
        raise


def _find_row_type(parts: tuple[str, ...], binder: StatementBinder) -> SqlType | None:
    table = binder.names.find_table(parts)
    type_ = binder.names.type(parts) if table is None else row_type_of(table)
    return type_ if type_ is not None and type_.fields is not None else None


def _row_type(name: syntax.Name, binder: StatementBinder) -> SqlType:
    type_ = _find_row_type(name.parts, binder)
    if type_ is None:
        raise UndefinedTableError(f'relation "{name}" does not exist')
    return type_


def _field_type(row: SqlType | None, names: tuple[str, ...]) -> SqlType | None:
    if row is None or row.fields is None or len(names) != 1 or names[0] not in row.fields.names:
        return None
    return row.fields.types[row.fields.names.index(names[0])]


def _column_type(name: syntax.Name, binder: StatementBinder) -> SqlType:
    parts = name.parts
    type_ = binder.names.type(parts) if len(parts) == 1 else _field_type(_find_row_type(parts[:-1], binder), parts[-1:])
    if type_ is None:
        raise SqlSyntaxError(f'invalid type name "{name}%TYPE"', position=name.offset + 1)
    return type_
