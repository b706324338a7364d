"""Records how the binder resolves the literals and names of a tree that is going to be stored.

The binder copies and rebuilds trees, so positions identify the nodes.  It takes notes only inside `noting`.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import NamedTuple

from dsdb.sql.catalog.code.casts import CastDescriptor
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.parse.trees import Fact
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Kind


class JoinedColumn(NamedTuple):
    """One side of a column of USING.  parts: a dotted name that finds it."""

    parts: tuple[str, ...]
    duckdb_name: str
    type: SqlType


class UsingPair(NamedTuple):
    """A column of USING or NATURAL.  merged: its DuckDB name; empty if it is one of the sides.  keeps_right: the join is a RIGHT JOIN."""

    left: JoinedColumn
    right: JoinedColumn
    merged: str
    keeps_right: bool


class CastUse(NamedTuple):
    """A use of a user's cast.  Its function may take the modifier of the wanted type, and whether the cast was written."""

    cast: CastDescriptor
    modifier: int = -1
    is_explicit: bool = False


class FunctionColumns(NamedTuple):
    """The columns of a function in FROM, or of ROWS FROM.

    names: as the query sees them.  parts: for each function, the id of its row type or 0, and its own names of its columns.
    """

    relation: str
    names: list[str]
    parts: list[tuple[int, list[str]]]


class RowConstructor(NamedTuple):
    """A ROW(…).  place: its stored text, and its place among the `row_constructors`.  type_id: of the row type that it gets, or 0."""

    place: tuple[str, int]
    items: Sequence[Scalar]
    type_id: int = 0


class Annotation:
    """The type and the column that the binder has found for a parsed node.  All copies of the node share it."""

    def __init__(self, type_: SqlType) -> None:
        self.type = type_
        self.declared = type_
        """The same with its domain or modifier."""
        self.duckdb_name = ""
        """Of the column that the node names, if any."""
        self.using: Sequence[UsingPair] = ()
        """The columns of a join."""


ANNOTATION = Fact[Annotation]("annotation")
"""The annotation that `operand_types.annotate_types` has given to a node."""
annotation_of = ANNOTATION.get


class Notes:
    """The decisions of one binding, by position of the node."""

    def __init__(self) -> None:
        self.types: dict[int, set[SqlType]] = {}
        """The types that a quoted literal got.  The operand of BETWEEN or CASE can get several."""
        self.columns: dict[int, list[tuple[str, ...] | None]] = {}
        """The columns that a name or `*` stands for, each by a dotted name that finds only it; None if there is no such name."""
        self.used: set[str] = set()
        """DuckDB names of all these columns."""
        self.routines: dict[int, RoutineDescriptor] = {}
        """The user's function that a call means."""
        self.operators: dict[int, OperatorDescriptor] = {}
        """The user's operator that a symbol means."""
        self.extension_calls: dict[int | None, str] = {}
        """The function of an operator that an extension has for built-in types."""
        self.casts: dict[int, CastUse] = {}
        """The user's cast that converts the value of a node."""
        self.implied: set[int | None] = set()
        """The nodes that compare by a user's operator without naming it, as IN may."""
        self.rows: dict[int | None, Sequence[str]] = {}
        """The names that stand for the whole row of a table, each with the names of its columns."""
        self.expanded: set[int | None] = set()
        """The `t.*` and `(row).*` that stand for several items of a list, and not for one row."""
        self.calls: set[int | None] = set()
        """The names that stand for a call without arguments, as SYSTEM_USER does."""
        self.variables: set[int | None] = set()
        """The names that stand for arguments of a routine."""
        self.fields: dict[int, tuple[str, ...]] = {}
        """The fields that `(row).*` stands for."""
        self.selections: dict[tuple[str, int], int] = {}
        """The id of the row's type in each `(row).field` of stored texts, by the text and the place among its `field_selections`."""
        self.function_columns: dict[tuple[str, int], FunctionColumns] = {}
        """By the stored text, and the place among its `function_items`."""
        self.constructors: dict[int, RowConstructor] = {}
        """The ROW(…) of stored texts, by the id() of their bound items, which all copies of the bound row share."""
        self.grouped_tables: set[int] = set()
        """Ids of the tables whose columns are used ungrouped, because their primary key is grouped."""
        self.since = 1
        """The first version of the cluster that has all functions, operators and syntax of the tree."""


_notes: ContextVar[Notes | None] = ContextVar("notes of the binder", default=None)
current_notes = _notes.get


@contextmanager
def noting() -> Iterator[Notes]:
    """Let the binder take notes."""
    notes = Notes()
    token = _notes.set(notes)
    try:
        yield notes
    finally:
        _notes.reset(token)


def note_type(position: int | None, type_: SqlType) -> None:
    """Note the type that the context gives to a literal."""
    if position is not None and (notes := _notes.get()) is not None:
        # The fields of an INTERVAL decide what its text means.
        notes.types.setdefault(position, set()).add(type_.base if type_.kind is Kind.INTERVAL else type_.plain)


def note_row_type(row: Scalar, type_: SqlType) -> None:
    """Note the type that the context gives to a row."""
    if (notes := _notes.get()) is not None and (found := notes.constructors.get(id(row.operands))) is not None:
        notes.constructors[id(row.operands)] = found._replace(type_id=type_.row_type_id)


def note_since(version: int) -> None:
    """Note that nodes before a version of the cluster cannot bind the tree."""
    if (notes := _notes.get()) is not None:
        notes.since = max(notes.since, version)
