"""The statements in the body of a routine, with its variables as their parameters.

    SELECT a FROM t WHERE b = x + new.c      ─▶      SELECT a FROM t WHERE b = $1 + $2      variables: (x,), (new, c)

A name stays in the tree, with the number of its parameter, because only the binder knows whether it is also a column.

Invariants:
- Statements share plans only if they have the same text and the same variables.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.bind.context.binder import Compiled
from dsdb.sql.bind.facts import KEEPS_OIDS
from dsdb.sql.bind.scalars.variables import assignment_query, keeping_oids, mark_variables, with_outer_columns
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.parse.parser import ParsedStatement, parse_body, parse_general
from dsdb.sql.types.sql_type import SqlType
from dsdb.sqlglot_copy import exp
from dsdb.storage.datum import Datum

VariableName: TypeAlias = tuple[str, ...]
"""A dotted name as it is written: ("x",), ("new", "id"), ("rec", "*"), ("$1",)."""

ASSIGNMENTS_MAX = 1_024
"""Size of the cache of `assignment_to`."""
_RUNS = "dsdb_runs_of_query"


class CachedScalar(msgspec.Struct, frozen=True):
    """The last plan of an expression, with its cache key.

    compute: None if the expression must wait; scalar: its bound form, if that takes the parameters as they are;
    values: returns the plan's parameters (`CachedPlan.values`).
    """

    key: object
    type: SqlType
    scalar: Scalar | None
    compute: Compiled | None
    values: Callable[[Sequence[Any], tuple[Datum, ...]], tuple[Datum, ...]]


class NestedStatement(msgspec.Struct, eq=False):
    """A statement of a routine.  variables: the names whose values are its parameters, in their order."""

    parsed: ParsedStatement
    variables: tuple[VariableName, ...]
    last_scalar: CachedScalar | None = None
    """Spares the next evaluation the look-up in the cache of plans, which takes longer than most expressions."""

    @property
    def text(self) -> str:
        """Its text, with the names of the variables."""
        return self.parsed.text

    @property
    def is_query(self) -> bool:
        """Whether it is a SELECT, VALUES or TABLE."""
        return isinstance(self.parsed.tree, exp.Query | exp.Values)


def nested_statements(
    text: str, *, is_variable: Callable[[VariableName], bool], conflict: str = "error", is_stored: bool = False
) -> tuple[NestedStatement, ...]:
    """Parse the statements of a text.  Raises as `parse_statements` does, and UndefinedParameterError.

    conflict: the meaning of a name that is both a variable and a column: `error`, `use_variable` or `use_column`.
    is_stored: the text is a part of a stored routine.
    """
    return tuple([nested_statement(parsed, is_variable, conflict) for parsed in (parse_body if is_stored else parse_general)(text)])


def nested_statement(parsed: ParsedStatement, is_variable: Callable[[VariableName], bool], conflict: str = "error") -> NestedStatement:
    """Do the same as `nested_statements` for a parsed statement, whose tree this changes."""
    marked, variables = mark_variables(parsed, is_variable, conflict)
    return NestedStatement(msgspec.structs.replace(marked, key=(parsed.text, variables, conflict)), variables)


def for_variables(statement: NestedStatement) -> NestedStatement:
    """Return a statement whose results keep types such as regclass, which clients get as text.  It changes the given one."""
    return NestedStatement(keeping_oids(statement.parsed), statement.variables)


def for_each_run(statement: NestedStatement) -> NestedStatement:
    """Return the query that runs another for the items of arrays, which replace its parameters.  Its last column counts the runs."""
    parsed, numbers = statement.parsed, range(1, len(statement.variables) + 1)
    assert isinstance(parsed.tree, exp.Query), parsed.text
    arrays, names = ", ".join([f"${number}" for number in numbers]), ", ".join([f"v{number}" for number in numbers])
    [outer] = parse_body(f"SELECT q.*, {_RUNS}.place FROM unnest({arrays}) WITH ORDINALITY {_RUNS} ({names}, place), LATERAL (SELECT) q")
    tree = outer.tree
    assert isinstance(tree, exp.Select), outer.text
    inner = with_outer_columns(parsed.tree.copy(), lambda number: exp.column(f"v{number}", _RUNS))
    next(each for each in tree.find_all(exp.Select) if each is not tree).replace(inner)
    joined = NestedStatement(msgspec.structs.replace(outer, text=parsed.text, key=(_RUNS, parsed.key)), statement.variables)
    return for_variables(joined) if KEEPS_OIDS.is_on(parsed.tree) else joined


@lru_cache(maxsize=ASSIGNMENTS_MAX)
def assignment_to(target: SqlType) -> NestedStatement:
    """Return the query that converts its parameter as PL/pgSQL does: by an assignment cast, or else through its text."""
    parsed = ParsedStatement(text=f"SELECT $1::{target}", tree=assignment_query(target), parameters=1, key=("assignment", target))
    return NestedStatement(parsed, (("$1",),))


@lru_cache(maxsize=64)
def internal_statement(text: str) -> NestedStatement:
    """Return a statement that a built-in function runs.  Its parameters have the numbers that its text gives them."""
    return NestedStatement(parse_general(text)[0], ())
