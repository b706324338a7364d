"""The languages in which routines are written."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NamedTuple, Protocol

from dsdb.sql.catalog.code.routines import RoutineCall, RoutineDescriptor
from dsdb.sql.errors import UndefinedObjectError
from dsdb.sql.routines.frame import Frame
from dsdb.sql.routines.plpgsql import body as plpgsql
from dsdb.sql.routines.python import language as python
from dsdb.sql.routines.sql_bodies import SqlBody, check_sql
from dsdb.sql.session.context.execution import Execution
from dsdb.storage.datum import Datum


class Body(Protocol):
    """A routine, compiled for the types of a call, and for the table of a trigger.  All sessions of a node share it."""

    async def run(self, frame: Frame, arguments: Sequence[Datum]) -> Any:
        """Return the result for the values of the inputs: a value, which is a tuple for a row, or a list of values for a set."""


class Language(NamedTuple):
    """check: raises the errors that CREATE finds in a body; compile: raises SqlErrors too, and must not depend on the catalogue."""

    check: Callable[[RoutineDescriptor, Execution], Awaitable[None]]
    compile: Callable[[RoutineCall], Body]


LANGUAGES: dict[str, Language] = {
    "plpgsql": Language(plpgsql.check, plpgsql.PlpgsqlBody),
    "sql": Language(check_sql, SqlBody),
    "plpython3u": Language(python.check_function, python.PythonBody),
    "plpyarrow": Language(python.check_vector_function, python.VectorBody),
}


def language_named(name: str) -> Language:
    """Return a language.  Raises UndefinedObjectError."""
    if name not in LANGUAGES:
        raise UndefinedObjectError(f'language "{name}" does not exist', hint=f"The languages are: {', '.join(sorted(LANGUAGES))}.")
    return LANGUAGES[name]
