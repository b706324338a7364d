"""Tables that the client sends with a statement, as a parameter (`FROM $1`) or by a name that no table has (`FROM df`).

    client: Arrow ─▶ columns with SQL types, batches in exactly their Arrow types ─▶ node: bound and read like stored tables

Invariants:
- A stored table hides a client's table of the same name.
- All tables have arrived in full before the statement runs, except as `dsdb.sql.statements.early_limits` allows.

Not here: the SQL types for Arrow types (`arrow_input`), the transfer of batches (`dsdb.session`).
"""

from collections.abc import Mapping, Sequence
from typing import TypeAlias

import msgspec
import pyarrow as pa

from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.errors import DuplicateAliasError
from dsdb.sql.types.sql_type import TEXT, Shape, SqlType

_DATABASE_ID = -1
"""Database id in the descriptors of these tables.  No database has it."""

Columns: TypeAlias = tuple[tuple[str, SqlType], ...]
"""Names and types, in order."""
GivenTables: TypeAlias = Mapping[int | str, tuple[int, Columns]]
"""By parameter number or name: the position among the statement's tables, and the columns."""

NO_TABLES: GivenTables = {}


def given_descriptor(place: int, name: str, columns: Columns) -> TableDescriptor:
    """Return the descriptor of a client's table, for the binder.  place: its position among the statement's tables."""
    described = [
        ColumnDescriptor(column_id=at, name=column, type=TEXT if sql_type.is_unknown else sql_type)
        for at, (column, sql_type) in enumerate(columns, start=1)
    ]
    return TableDescriptor(
        table_id=place,
        database_id=_DATABASE_ID,
        name=name,
        version=1,
        columns=tuple(described),
        primary=IndexDescriptor(index_id=1, name=f"{name}_pkey", columns=()),
        next_column_id=len(columns) + 1,
        next_index_id=2,
    )


def is_given(table: TableDescriptor) -> bool:
    """Tell whether a descriptor is that of a client's table."""
    return table.database_id == _DATABASE_ID


def transition_key(name: str) -> str:
    """Return the key of a transition table among the given tables.  No name has a NUL character."""
    return f"\0{name}"


class GivenTable(msgspec.Struct, frozen=True, kw_only=True):
    """A client's table.  number: of its parameter, or 0; name: used if it is no parameter."""

    number: int
    name: str
    columns: Columns
    table: pa.Table
    is_transition: bool = False
    """Whether it is a trigger's transition table, which hides a stored table of its name."""
    shapes: Mapping[str, Shape] = {}
    """The types within its columns of JSONB, for DuckDB's dialect."""
    virtual: tuple[str, ...] = ()
    """The columns that `*` leaves out in that dialect."""

    @property
    def key(self) -> int | str:
        """Parameter number, or name, by which the statement refers to the table."""
        return self.number or (transition_key(self.name) if self.is_transition else self.name)


def by_key(tables: Sequence[GivenTable]) -> GivenTables:
    """Return the tables by number or name, for the binder.  Raises DuplicateAliasError."""
    found: dict[int | str, tuple[int, Columns]] = {}
    for place, table in enumerate(tables):
        if table.key in found:
            raise DuplicateAliasError(f"two tables are given as {table.key}")
        found[table.key] = (place, table.columns)
    return found
