"""Encodes the rows of a published table as messages of pgoutput, and computes its row filters.

Invariants:
- Every change can be sent.  Statements refuse to update a table without a replica identity, but a transaction may have begun before the
  table was published, and the way back of a migration refuses nothing.  Such a change is sent as under REPLICA IDENTITY FULL.
"""

from collections.abc import Callable, Sequence
from functools import cached_property
from typing import Any, NamedTuple

from dsdb.protocol.postgres.replication_messages import (
    NULL,
    VALUE_HEAD,
    RelationColumn,
    delete_message,
    insert_message,
    relation_message,
    type_message,
    update_message,
)
from dsdb.protocol.postgres.transcoding import converting_encoder
from dsdb.protocol.postgres.values import encoder
from dsdb.publishing.sources import Source
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.publications import FILTER_USE
from dsdb.sql.bind.writes.target_table import WriteTarget, bind_index
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.object_ids import object_oid, type_oid
from dsdb.sql.catalog.published_tables import FULL_IDENTITY, identity_columns
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.pg_catalog.catalog_view import CatalogView
from dsdb.sql.pg_catalog.functions.identities import row_with
from dsdb.sql.pg_catalog.reg_types import write_object
from dsdb.sql.session.context.execution import Execution, StatementServices
from dsdb.sql.session.settings.values import Settings
from dsdb.sql.session.state.attempt import Attempt
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.table_rows import Row, picker, rows_of
from dsdb.sql.table.writer import IndexEntries
from dsdb.sql.types.named_objects import object_conversion
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.type_ids import type_modifier

_BUILT_IN_OIDS = 10_000
"""Types below this oid have the same one in every PostgreSQL, and need no Type message."""


class ValueForms:
    """How one consumer gets values and names.  settings: of its session; is_binary: it has asked for binary values."""

    def __init__(self, services: StatementServices, settings: Settings, *, is_binary: bool) -> None:
        self._services, self._settings, self.is_binary = services, settings, is_binary
        self._execution: Execution

    def use(self, catalog: Catalog, database: str) -> None:
        """Bind and name objects by a version of the catalogue, in which the database had a name."""
        session = SessionState(database=database)
        session.change_setting("search_path", "")
        self._execution = Execution(self._services, session, Attempt(catalog, catalog), catalog, self._services.begin())

    def binder(self) -> StatementBinder:
        """Return a binder for stored expressions."""
        return self._execution.binder()

    def name(self, text: str) -> bytes:
        """Encode a name.  Raises UntranslatableCharacterError."""
        return text.encode() if self._settings.encoding is None else self._settings.encoding.from_utf8(text.encode())

    def encoder(self, type_: SqlType) -> Callable[[Any], bytes]:
        """Return the function that encodes the values of a type."""
        named = (
            None if self.is_binary else object_conversion(type_, lambda kind, oid: write_object(CatalogView(self._execution), kind, oid))
        )
        sent = type_ if named is None else type_.shown
        encode = encoder(sent, self._settings.formats, is_binary=self.is_binary)
        if self._settings.encoding is not None:
            encode = converting_encoder(encode, sent, self._settings.encoding, is_binary=self.is_binary)
        return encode if named is None else lambda value: encode(named(value))

    def type_message(self, oid: int) -> bytes:
        """Return the Type message for an oid.  That of a domain has the name of its base."""
        shown = CatalogView(self._execution)
        row = row_with(shown, "pg_type", oid)
        while row["typbasetype"]:
            row = row_with(shown, "pg_type", row["typbasetype"])
        schema = dict(shown.schemas())[row["typnamespace"]]
        return type_message(oid, b"" if schema == PG_CATALOG else self.name(schema), self.name(row["typname"]))


class Header(NamedTuple):
    """The messages that describe a table, which a consumer needs before its rows."""

    oid: int
    messages: tuple[bytes, ...]


class Relation:
    """One `Source`, compiled.  Its rows have all columns of the table that stores them."""

    def __init__(self, source: Source, forms: ValueForms) -> None:
        self.source, self._forms = source, forms
        table, shown = source.table, source.shown
        self.oid, self.decode = object_oid(shown.table_id), rows_of(table).decode
        places = {column.name: at for at, column in enumerate(table.columns) if not column.hidden}
        self.positions = [places[name] for name in source.columns]
        """Of the columns that are sent."""
        self._types = [table.columns[at].type for at in self.positions]
        self._encoders = list(zip(self.positions, map(forms.encoder, self._types)))
        self._kind = b"b" if forms.is_binary else b"t"
        identity = {column.name for column in identity_columns(shown)}
        self.is_whole = source.is_whole
        self.key_positions = self.positions if self.is_whole else sorted([places[name] for name in identity])
        self._key, self._visible = picker(self.key_positions), picker(list(places.values()))
        self._is_being_filled = any(column.hidden and column.is_filling for column in table.columns)
        types = [forms.type_message(oid) for oid in dict.fromkeys(map(type_oid, self._types)) if oid >= _BUILT_IN_OIDS]
        self.header = Header(self.oid, (*types, self._described(shown.replica_identity, identity)))
        self.old_header = self.header
        """For updates and deletes."""
        if self.is_whole:
            self.old_header = Header(self.oid, (*types, self._described(FULL_IDENTITY, set(source.columns))))
        self._filters = {command: self._compiled(texts) for command, texts in source.filters.items() if texts}

    def _described(self, kind: str, identity: set[str]) -> bytes:
        name, source = self._forms.name, self.source
        columns = [
            RelationColumn(name(column), column in identity, type_oid(type_), type_modifier(type_))
            for column, type_ in zip(source.columns, self._types)
        ]
        return relation_message(self.oid, name(source.schema), name(source.shown.name), kind, columns)

    def _compiled(self, texts: Sequence[str]) -> Callable[[Row], bool]:
        binder, table = self._forms.binder(), self.source.table
        target = WriteTarget(table, binder.database.name)
        tests = [binder.compile(binder.bind_stored(text, FILTER_USE, table, target.stored_scope), target.columns) for text in texts]
        return lambda row: any(test(row, ()) is True for test in tests)

    @cached_property
    def constraints(self) -> list[IndexEntries]:
        """The indexes, except the primary one, in which the subscriber would refuse a row because of another one."""
        table, binder = self.source.table, self._forms.binder()
        indexes = [index for index in table.indexes if index.unique or index.exclusion]
        return [bind_index(index, WriteTarget(table, binder.database.name), binder) for index in indexes]

    def publishes(self, command: str, row: Row) -> bool:
        """Tell whether a command is published for a row.  Raises the errors of a row filter."""
        test = self._filters.get(command)
        return command in self.source.filters if test is None else test(row)

    def is_fill(self, old: Row, new: Row) -> bool:
        """Tell whether a version of a row only gives a value to a column that a schema change has not shown yet."""
        # Texts tell 1.0 from 1.00, and are equal for NaN.
        return self._is_being_filled and repr(self._visible(old)) == repr(self._visible(new))

    def insert(self, new: Row) -> bytes:
        """Return the message for a new row."""
        return insert_message(self.oid, self._values(new))

    def update(self, old: Row, new: Row) -> bytes:
        """Return the message for a changed row."""
        # Texts tell 1.0 from 1.00.
        identity = self._identity(old) if self.is_whole or repr(self._key(old)) != repr(self._key(new)) else None
        return update_message(self.oid, identity, self._values(new), is_whole=self.is_whole)

    def delete(self, old: Row) -> bytes:
        """Return the message for a deleted row."""
        return delete_message(self.oid, self._identity(old), is_whole=self.is_whole)

    def _identity(self, row: Row) -> list[bytes]:
        return self._values(row if self.is_whole else [value if at in self.key_positions else None for at, value in enumerate(row)])

    def _values(self, row: Sequence[object]) -> list[bytes]:
        head, kind = VALUE_HEAD.pack, self._kind
        return [NULL if (value := row[at]) is None else head(kind, len(data := encode(value))) + data for at, encode in self._encoders]
