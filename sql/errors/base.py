"""The base of all SQL errors, with the fields that clients receive."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, ClassVar, Protocol, TypeVar

if TYPE_CHECKING:
    from dsdb.sql.errors.notice import Notice

CONTEXT_CHARS_MAX = 20_000
"""The context of an error leaves out the outer calls beyond this length."""


class NamedTable(Protocol):
    """A table's descriptor."""

    @property
    def name(self) -> str:
        """Its name."""

    @property
    def schema_id(self) -> int:
        """Id of its schema, 0 for `public`."""


class SqlError(Exception):
    """Base of all SQL errors.

    position: offset of the token at fault in the statement's text, in characters, from 1; None if unknown.  schema, table, column,
    constraint: names of what the error is about, where PostgreSQL gives them as fields; schema_id: of the schema, 0 for `public`.
    context: a line for each call of a function that the error has ended, the innermost first.  datatype: the name of a type.
    shown_values: id of a table, ids of its columns whose values `detail` shows, and the detail for users who may not read them.
    """

    sqlstate: str = "XX000"
    notices: "Sequence[Notice]" = ()
    """Those of the statement before the error, which the client receives first."""
    routine: ClassVar[str | None] = None
    """The function of PostgreSQL that raises it, if clients tell errors apart by that."""

    def __init__(self, message: str, *, detail: str | None = None, hint: str | None = None, position: int | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.detail = detail
        self.hint = hint
        self.position = position
        self.schema: str | None = None
        self.schema_id = 0
        self.table: str | None = None
        self.column: str | None = None
        self.constraint: str | None = None
        self.datatype: str | None = None
        self.context: str | None = None
        self.shown_values: tuple[int, tuple[int, ...], str | None] | None = None

    def add_context(self, line: str) -> None:
        """Note a call that the error passes on its way to the client."""
        if self.context is None or len(self.context) < CONTEXT_CHARS_MAX:
            self.context = line if self.context is None else f"{self.context}\n{line}"


ErrorT = TypeVar("ErrorT", bound=SqlError)


def concerning(error: ErrorT, table: NamedTable, *, column: str | None = None, constraint: str | None = None) -> ErrorT:
    """Return an error with the names of what it is about."""
    error.table, error.schema_id, error.column, error.constraint = table.name, table.schema_id, column, constraint
    return error
