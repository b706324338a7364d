"""Compiles the declarations of a block."""

from typing import assert_never

from dsdb.sql.errors import DuplicateAliasError, ProgramLimitError, SqlSyntaxError, UndefinedObjectError
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.routines.plpgsql.activation import Activation, Step, extra_check
from dsdb.sql.routines.plpgsql.declared_types import declared_type
from dsdb.sql.routines.plpgsql.queries import Expression, Query
from dsdb.sql.routines.plpgsql.scopes import CursorQuery, Level, Scope, Variable
from dsdb.sql.routines.plpgsql.variables import variable_target
from dsdb.sql.types.sql_type import REFCURSOR, UNKNOWN

NAMES_MAX = 2_000
"""Variables in scope at one place.  Finding one takes time for each."""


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
    assign, place = variable_target(variable), f" line {line} during statement block local variable initialization"
    slot, type_ = variable.slot, variable.type
    first = None if variable.cursor is None else variable.name

    async def initialize(run: Activation) -> None:
        run.place, run.types[slot], run.values[slot] = place, type_, first
        if default is not None:
            await assign(run, *await default.value(run))
        elif type_.domain is not None:
            await assign(run, UNKNOWN, None)

    return initialize
