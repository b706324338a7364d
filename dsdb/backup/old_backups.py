"""Translates a backup of version 1, which has SQL statements, into descriptors.

    BEGIN ─▶ the statements, repaired, on tables without rows ─▶ the draft of the catalogue has the descriptors ─▶ ROLLBACK

Invariants:
- Only statements that change the catalogue within a transaction run, with the user's rights, and nothing is committed.
- A view or a comment that cannot be made is left out with a warning, so that it does not keep the rows from the user.

Not here: repairing the statements (`old_statements`).
"""

import contextlib
from collections.abc import AsyncIterator, Sequence

import msgspec

from dsdb.backup.chain import Files, Rows
from dsdb.backup.definitions import Definitions, definitions_of
from dsdb.backup.descriptor_rewrite import warning
from dsdb.backup.internal_session import InternalSession
from dsdb.backup.manifest import OWN_NAME, Manifest, SavedColumn, SavedTable
from dsdb.backup.old_statements import OldTable, position_of, repaired_tables, search_path, sql_name, with_index_schemas
from dsdb.sql.bind.context.effects import catalog_change, is_refused_in_txn_block
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TableDescriptor
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.ddl.dump import CreateStatement, of_tables
from dsdb.sql.errors import DataCorruptedError, SqlError, UndefinedObjectError
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.text.names import quoted_name

_DUPLICATES = ("42P06", "42P07", "42710")
"""SQLSTATEs for a schema, a sequence and a type that exist."""
_REFRESH = "REFRESH MATERIALIZED VIEW "
_replace = msgspec.structs.replace


class OldBackup:
    """One translation."""

    def __init__(self, saved: Manifest, execution: Execution, only: Sequence[SavedTable] | None, *, is_check: bool = False) -> None:
        """only: the tables to restore, None for the whole database; is_check: policies that this cluster cannot have are left out."""
        self._saved = saved
        self._execution = execution
        self._only = only
        self._is_check = is_check
        self.notices: list[Notice] = []
        self._statements = list(saved.statements) if only is None else self._of_tables([table.path for table in only])
        self._session = InternalSession(execution, execution.session.database)
        # Released versions allowed indexes and generated columns that depend on the time zone.
        self._session.state.change_setting("check_immutability", "off")
        self._schemas = [each.name for each in self._statements if each.kind == "schema"]

    def _of_tables(self, paths: Sequence[str]) -> list[CreateStatement]:
        statements = of_tables(self._saved.statements, paths)
        keys = [each for each in self._saved.statements if each.kind == "constraint" and each.needs[0].removeprefix("table ") in paths]
        left = [each.text for each in keys if each not in statements]
        if left:
            self.notices.append(warning(f"foreign keys to tables that are not restored were left out: {'; '.join(left)}"))
        return statements

    async def translated(self, rows: dict[int, Rows], target: str | None) -> tuple[Definitions, dict[int, int], dict[int, Rows]]:
        """Return the definitions, the next values of sequences, and the rows by the new ids.  Raises SqlErrors.

        target: the database whose objects the statements may name; None for a new one.
        """
        session = self._session
        session.state.use_database(target or session.state.database)
        async with session.transaction():
            if target is None:
                await session.step(self._enter_new_database)
            await self._create(is_beside_others=target is not None)
            await self._give_rights(is_whole=self._only is None)
            catalog = None if session.state.transaction is None else session.state.transaction.shown_catalog
        database = None if catalog is None else catalog.database(session.state.database)
        assert catalog is not None, "it has a draft"
        assert database is not None, "the statements ran in it"
        by_path = {(schema_name(catalog, table), table.name): table for table in catalog.tables(database.database_id)}
        tables = [(saved, by_path.get((saved.schema, saved.name))) for saved in self._only or self._saved.tables]
        found = {table.table_id: _with_columns(rows[saved.table_id], table) for saved, table in tables if table is not None}
        if len(found) < len(tables):
            raise DataCorruptedError("the backup has rows of a table that it does not create")
        definitions = definitions_of(catalog, self._with_owner(database, catalog), None if self._only is None else found)
        return self._with_refreshes(definitions, catalog), self._next_values(definitions, catalog), found

    async def _enter_new_database(self, execution: Execution) -> None:
        editor = CatalogEditor(execution.catalog, execution.services.catalogs.take_id)
        number = await editor.new_id()
        database = DatabaseDescriptor(database_id=number, name=f"backup {number}", owner_id=execution.access.role.role_id)
        editor.add_database(database)
        execution.note_edited(editor)
        execution.session.use_database(database.name)

    async def _create(self, *, is_beside_others: bool) -> None:
        """Run the statements for all objects."""
        tables = [OldTable(each.schema, each.name, each.text) for each in self._of_kind("table")]
        mended = repaired_tables(tables, [each.text for each in self._of_kind("sequence", "position")])
        self.notices += map(warning, mended.warnings)
        for each in self._of_kind("schema", "type", "sequence"):
            async with self._tolerating(_DUPLICATES if is_beside_others else (), is_silent=True):
                await self._run(each.text, each.schema)
        for text in mended.before:
            async with self._tolerating(_DUPLICATES if is_beside_others else (), is_silent=True):
                await self._run(text)
        for table, text in zip(tables, mended.creates):
            await self._run(text, table.schema)
        for text in mended.after:
            await self._run(text)
        for each in self._of_kind("constraint", "validation"):
            if not each.text.startswith(_REFRESH):
                await self._run(each.text, each.schema)
        for each in self._of_kind("view", "comment"):
            # Only the indexes of the comment's schema count.
            [text] = with_index_schemas([each.text], [other.text for other in self._statements if other.schema == each.schema])
            async with self._tolerating(("42", "22", "0A"), what=text):
                await self._run(text, each.schema)

    async def _give_rights(self, *, is_whole: bool) -> None:
        """Run the statements for policies, and for a superuser those for owners and rights.  Raises UndefinedObjectError."""
        for each in self._of_kind("policy"):
            async with self._tolerating(("42704", "42P01") if self._is_check else (), what=each.text):
                for name in self._missing_roles(each):
                    message = f"role {name} does not exist, which a policy of {each.schema}.{each.name} names"
                    raise UndefinedObjectError(message, hint="Create it first.")
                await self._run(each.text, each.schema)
        if not self._execution.access.role.is_superuser:
            return
        name = quoted_name(self._session.state.database)
        own = [
            CreateStatement(
                kind="rights", schema="", name="", text=text.replace(OWN_NAME, name, 1), needs=(f"role {role}",) if role else ()
            )
            for role, text in (self._saved.rights if is_whole else ())
        ]
        missing: set[str] = set()
        for each in (*self._of_kind("rights"), *own):
            missing.update(self._missing_roles(each))
            if not self._missing_roles(each) and not each.text.startswith("ALTER DATABASE"):
                await self._run(each.text)
        if missing:
            self.notices.append(warning(f"roles that do not exist here were given nothing: {', '.join(sorted(missing))}"))

    def _missing_roles(self, statement: CreateStatement) -> list[str]:
        names = [name.removeprefix("role ") for name in statement.needs if name.startswith("role ")]
        return [name for name in names if self._execution.catalog.role(name) is None]

    def _of_kind(self, *kinds: str) -> list[CreateStatement]:
        return [each for each in self._statements if each.kind in kinds]

    async def _run(self, text: str, schema: str = "public") -> None:
        """Run statements about an object of a schema.  Raises SqlErrors, DataCorruptedError for other kinds of statements."""
        for statement in self._session.parse(text):
            change = catalog_change(statement)
            if change is None or is_refused_in_txn_block(change):
                raise DataCorruptedError(f"the backup has a statement that creates nothing: {statement.text[:100]}")
        self._session.state.change_setting("search_path", search_path([schema, *self._schemas]))
        await self._session.run(text)

    @contextlib.asynccontextmanager
    async def _tolerating(self, states: tuple[str, ...], *, what: str = "", is_silent: bool = False) -> AsyncIterator[None]:
        """Undo the block and go on if it fails with an SQLSTATE that begins like one of some."""
        await self._session.run("SAVEPOINT part")
        try:
            yield
        except SqlError as error:
            if not error.sqlstate.startswith(states):
                raise
            self.notices += [] if is_silent else [warning(f"left out, because {error}: {what}")]
            await self._session.run("ROLLBACK TO part")
        await self._session.run("RELEASE part")

    # ---- What no statement of a transaction can do ----

    def _with_owner(self, database: DatabaseDescriptor, catalog: Catalog) -> DatabaseDescriptor:
        owners = [catalog.role(role or "") for role, text in self._saved.rights if text.startswith("ALTER DATABASE")]
        return _replace(database, owner_id=owners[0].role_id) if owners and owners[0] is not None else database

    def _with_refreshes(self, definitions: Definitions, catalog: Catalog) -> Definitions:
        """Mark the materialized views that had rows."""
        filled = {(each.schema, each.name) for each in self._of_kind("validation") if each.text.startswith(_REFRESH)}
        tables = [
            _replace(each, is_populated=True) if (schema_name(catalog, each), each.name) in filled else each for each in definitions.tables
        ]
        return _replace(definitions, tables=tuple(tables))

    def _next_values(self, definitions: Definitions, catalog: Catalog) -> dict[int, int]:
        positions = {found.name: found for each in self._of_kind("position") if (found := position_of(each.text)) is not None}
        return {
            each.sequence_id: position.value + (each.increment if position.is_called else 0)
            for each in definitions.sequences
            if (position := positions.get(sql_name(schema_name(catalog, each), each.name))) is not None
        }


def _with_columns(rows: Rows, table: TableDescriptor) -> Rows:
    """Return rows whose files name the ids of their columns.  Files of version 1 have the table's names, and `keys` that of a row's id."""
    keys = dict(zip([column.column_id for column in rows_of(table).key_columns()], rows.copy.saved.keys))
    stored = tuple([SavedColumn(each.column_id, keys.get(each.column_id, each.name), each.type) for each in table.columns])
    copy, *changes = [Files(folder, _replace(saved, stored=stored)) for folder, saved in (rows.copy, *rows.changes)]
    return rows._replace(copy=copy, changes=changes)
