"""Compiles the declarations of a block.  Resolves their types, and notes those that a schema change may alter."""

from functools import lru_cache, partial
from typing import assert_never

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.catalog.stored.row_types import row_type_of
from dsdb.sql.errors import (
    DuplicateAliasError,
    FeatureNotSupportedError,
    ProgramLimitError,
    SqlError,
    SqlSyntaxError,
    UndefinedObjectError,
    UndefinedTableError,
)
from dsdb.sql.parse.parser import parse_type
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.routines.plpgsql.activation import extra_check
from dsdb.sql.routines.plpgsql.assignments import assigning
from dsdb.sql.routines.plpgsql.code import Step, at_place, awaiting, joined
from dsdb.sql.routines.plpgsql.queries import Expression, Query
from dsdb.sql.routines.plpgsql.scopes import CursorQuery, Level, Scope, Variable
from dsdb.sql.routines.plpgsql.set_run import SetRun
from dsdb.sql.routines.plpgsql.variables import variable_target
from dsdb.sql.types.sql_type import REFCURSOR, UNKNOWN, SqlType, array_of

NAMES_MAX = 2_000
"""Variables in scope at one place.  Finding one takes time for each."""
_parsed_type = lru_cache(maxsize=256)(parse_type)


def compile_declarations(declarations: tuple[syntax.Declaration, ...], scope: Scope) -> tuple[list[Step], Scope]:
    """Return the steps that give the variables their first values, and the scope after them."""
    steps = []
    for declaration in declarations:
        match declaration:
            case syntax.Alias():
                found = scope.find(declaration.other.parts)
                if found is None or found.fields:
                    raise UndefinedObjectError(f'variable "{declaration.other}" does not exist', position=declaration.other.offset + 1)
                variable = found.variable
            case syntax.Variable():
                variable = _variable(declaration, scope)
                default = None if declaration.default is None else Expression(declaration.default, scope)
                steps.append(_initializer(variable, default, declaration.line))
            case syntax.BoundCursor():
                variable = _cursor(declaration, scope)
                steps.append(_initializer(variable, None, declaration.line))
            case _:
                assert_never(declaration)
        scope = _declaring(scope, declaration.name, variable)
    return steps, scope


def _variable(declaration: syntax.Variable, scope: Scope) -> Variable:
    scope.unit.line = declaration.line
    type_ = declared_type(declaration, scope)
    return scope.unit.variable(str(declaration.name), type_, is_constant=declaration.is_constant, is_not_null=declaration.is_not_null)


def _cursor(declaration: syntax.BoundCursor, scope: Scope) -> Variable:
    inner, arguments = scope.entering(Level(str(declaration.name))), []
    for argument in declaration.arguments:
        arguments.append(_variable(argument, inner))
        inner = _declaring(inner, argument.name, arguments[-1])
    # CREATE checks the query's syntax, even if nothing opens the cursor.
    Query(declaration.query, inner)
    return scope.unit.variable(str(declaration.name), REFCURSOR, cursor=CursorQuery(declaration, tuple(arguments), inner))


def _declaring(scope: Scope, name: syntax.Name, variable: Variable) -> Scope:
    unit = scope.unit
    links, word = list(scope.links()), str(name)
    if len(links) > NAMES_MAX:
        raise ProgramLimitError(f"more than {NAMES_MAX} variables are in scope", position=name.offset + 1)
    earlier = next((link for link in links if link.name == word), None)
    if earlier is not None and earlier.level is scope.level:
        raise SqlSyntaxError(f'duplicate declaration at or near "{name}"', position=name.offset + 1)
    if earlier is not None and unit.is_validating and unit.binder is not None:
        error = DuplicateAliasError(f'variable "{name}" shadows a previously defined variable', position=name.offset + 1)
        if (warning := extra_check(unit.binder.session.settings, "shadowed_variables", error)) is not None:
            unit.warnings.append(warning)
    return scope.with_name(word, variable)


def _initializer(variable: Variable, default: Expression | None, line: int) -> Step:
    first = variable.type, None if variable.cursor is None else variable.name

    async def declare(run: SetRun) -> None:
        run.declare(variable)

    steps = [Step(lambda writer: writer.source.line(f"t[{variable.slot}], v[{variable.slot}] = {writer.source.bind(first)}"), 1, declare)]
    if variable.cursor is not None:
        is_named = "run.frame.execution.session.settings.postgres.names_bound_cursors"
        steps.append(Step(lambda writer: writer.source.line(f"if not {is_named}: v[{variable.slot}] = None")))
    if default is not None:
        steps.append(assigning(variable, default))
    elif variable.type.domain is not None:
        steps.append(awaiting(lambda run: variable_target(variable)(run, UNKNOWN, None)))
    return at_place(f" line {line} during statement block local variable initialization", joined(steps)._replace(size=1))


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
    parts = declaration.collation.parts
    collated = scope.unit.binder.names.collated(type_, parts)
    scope.unit.lookups.append((lambda binder: binder.names.collated(type_, parts), collated))
    return collated


def _resolved(written: syntax.Sql | syntax.CopiedType, scope: Scope) -> SqlType:
    unit = scope.unit
    assert unit.binder is not None
    if isinstance(written, syntax.Sql):
        lookup = partial(_named, written)
    elif written.is_array:
        copied = _resolved(syntax.CopiedType(written.name, written.is_row), scope)
        return copied if copied.is_array or copied.is_unknown else array_of(copied)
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
