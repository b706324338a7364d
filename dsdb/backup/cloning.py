"""CREATE DATABASE … TEMPLATE: copies a database as it was at one timestamp, while others go on using it.

    timestamp ─▶ definitions of that time ─▶ new ids ─▶ rows and index entries ─▶ one change of the catalogue ─▶ statistics
                                                        │                         adds all descriptors and sequences,
                                                        └ listed as temporary ◀── and deletes the list

Invariants:
- No descriptor names the new rows before the last change, so nobody sees a part of the copy.
- Until then they are listed like a session's temporary rows.  So they are removed after a failure, also if the node has died, and the
  list holds the old versions that the copy reads (`dsdb.jobs.version_holds`).
- Objects keep their owners, rights and policies, so nobody can read more in the copy than in the template.  The past may have had other
  rights: only a user who owned all its data may copy it.

Not here: moving the rows (`index_copies`).
"""

import contextlib
from collections.abc import Mapping, Sequence
from functools import partial

import msgspec
import trio

from dsdb.backup.definitions import Definitions, Part, check_owned, definitions_of, settled
from dsdb.backup.descriptor_rewrite import DescriptorRewrite
from dsdb.backup.index_copies import IndexCopies, has_whole_indexes
from dsdb.backup.jobs import running
from dsdb.backup.new_oids import object_columns
from dsdb.backup.range_rules import read_rules, with_new_ids, write_rules
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor
from dsdb.sql.catalog.locales import check_template
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.catalog.sequence_rows import HighWaterMark, Position, write_mark
from dsdb.sql.ddl.core.checks import check_changes
from dsdb.sql.ddl.databases import add_database
from dsdb.sql.errors import InsufficientPrivilegeError, InvalidCatalogNameError, InvalidParameterError, ObjectInUseError, SqlError
from dsdb.sql.history.as_of import past_timestamp
from dsdb.sql.parse.schema.databases import CreateDatabaseStatement
from dsdb.sql.ports.transactions import PortError, Transaction
from dsdb.sql.routines.python.trust import untrusted_warnings
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.storage.timestamp import Timestamp
from dsdb.store.load.range_settings import StoredSettings

SETTLE_TRIES = 150
SETTLE_PAUSE_S = 0.2
"""A change of a primary key is waited for in its last steps.  They take longer only if another node must continue them."""
_TOO_OLD = "Choose a later time.  The cluster setting version_age says how long old versions are kept."
_replace = msgspec.structs.replace


class Clone:
    """One run of CREATE DATABASE with a template."""

    def __init__(self, statement: CreateDatabaseStatement, execution: Execution) -> None:
        self._statement = statement
        self._execution = execution
        self._services = execution.services
        self._ids: dict[int, int] = {}
        """New ids by old ones."""
        self._positions: dict[int, Position] = {}
        """Of the sequences, by their old ids."""
        self._rules: dict[int, StoredSettings] = {}
        """Of ranges, by the new ids of their objects."""

    async def run(self) -> tuple[Notice, ...]:
        """Create the database, and return notices.  Raises SqlErrors, PortError."""
        # A dry run comes first, so that a statement that is refused copies nothing.
        trial = CatalogEditor(self._execution.catalog, partial(_given, 0))
        skipped = await add_database(self._statement, self._execution.session, trial)
        check_changes(trial, self._execution.session)
        if skipped:
            return skipped
        wanted = None if self._statement.as_of is None else await past_timestamp(self._statement.as_of, self._services)
        try:
            return await self._copy(*await self._template_at(wanted))
        except InvalidParameterError as error:
            error.hint = error.hint or _TOO_OLD
            raise

    async def _template_at(self, wanted: Timestamp | None) -> tuple[Transaction, Catalog, DatabaseDescriptor]:
        """Return a transaction that reads at a time, by default now, with its catalogue and the template.  Raises SqlErrors, PortError."""
        name, tries = self._statement.template or "", 0
        while True:
            txn = self._services.begin(read_ts=wanted or await self._services.begin().read_timestamp())
            self._execution.session.statement_txn = txn  # the collector of old versions asks it for its timestamp
            catalog = await load_catalog(txn, self._services.catalogs.newest)
            template = catalog.database(name)
            if template is None:
                raise InvalidCatalogNameError(f'template database "{name}" {"does not exist" if wanted is None else "did not exist then"}')
            self._check_rights(catalog, template)
            check_template(template, dict(self._statement.locales))
            changing = next((table for table in catalog.tables(template.database_id) if not has_whole_indexes(table)), None)
            if changing is None:
                return txn, catalog, template
            tries += 1
            if wanted is not None or tries == SETTLE_TRIES:
                message = f'cannot copy database "{name}" at a moment when the indexes of table "{changing.name}" are being replaced'
                raise ObjectInUseError(message, hint="Choose a time before or after that schema change.")
            await trio.sleep(SETTLE_PAUSE_S)

    def _check_rights(self, past: Catalog, template: DatabaseDescriptor) -> None:
        """Check that the user may copy the template.  Raises InsufficientPrivilegeError."""
        now = self._execution.access
        if self._statement.as_of is None:
            if not template.is_template and not now.owns(template.owner_id):
                raise InsufficientPrivilegeError(f'permission denied to copy database "{template.name}"')
            return
        # Views and SECURITY DEFINER routines act with the rights of their owners, who may have dropped or closed them since.
        number = template.database_id
        definers = [each for each in past.members(number) if isinstance(each, RoutineDescriptor) and each.is_security_definer]
        check_owned([template, *past.relations(number), *definers], past, self._execution.catalog, self._execution.session.current_user)

    async def _copy(self, txn: Transaction, catalog: Catalog, template: DatabaseDescriptor) -> tuple[Notice, ...]:
        services, definitions = self._services, definitions_of(catalog, template)
        old_ids = sorted({template.database_id, *definitions.parts, *(labels.type_id for labels in template.types)})
        self._ids = dict(zip(old_ids, await services.catalogs.take_ids(len(old_ids))))
        self._positions = await services.sequences.positions(definitions.sequences, txn)
        self._rules = with_new_ids(await read_rules(txn, template.database_id), self._ids)
        tables = [settled(table) for table in catalog.tables(template.database_id)]
        copies = IndexCopies(services, txn, tables, self._ids, template.database_id)
        job = services.steering.begin_import(f"CREATE DATABASE {self._statement.name} TEMPLATE {template.name}", "clone")
        job.total = sum(found.rows for table in tables if (found := services.statistics.of(table)) is not None)
        async with running(job), copies.listed():
            await copies.write(job)
            await job.begin_commit()
            committed = self._execution.session.note_commit
            notices = await services.catalogs.change(partial(self._publish, definitions, copies), committed=committed)
        # The database is complete without them, and a job collects those that are missing.  Those of oids would be wrong.
        with contextlib.suppress(PortError, SqlError):
            await services.statistics.copy(
                {table.table_id: self._ids[table.table_id] for table in tables if not object_columns(table)}, txn
            )
        return notices

    async def _publish(self, definitions: Definitions, copies: IndexCopies, editor: CatalogEditor) -> tuple[Notice, ...]:
        """Add the database with all that is in it.  Raises SqlErrors."""
        session, database_id = self._execution.session, self._ids[definitions.database.database_id]
        editor.new_id = partial(_given, database_id)
        if skipped := await add_database(self._statement, session, editor):
            return skipped
        check_changes(editor, session)
        _, target = editor.changes["database", database_id]
        assert isinstance(target, DatabaseDescriptor), "it was just added"
        access, is_past = Access(editor.catalog, session.current_user), self._statement.as_of is not None
        rewrite = _CloneRewrite(definitions, self._ids, editor.catalog, target, access, is_past)
        await rewrite.edit(editor)

        async def before_commit(txn: Transaction) -> Timestamp:
            await copies.keep(txn)
            write_rules(txn, self._rules, database_id)
            for sequence in definitions.sequences:
                write_mark(txn, self._ids[sequence.sequence_id], sequence.increment, HighWaterMark(self._positions[sequence.sequence_id]))
            return await session.locks.deadline_under(editor.catalog)

        editor.before_commit = before_commit
        return (*rewrite.notices, *untrusted_warnings(rewrite.routines, self._execution))


class _CloneRewrite(DescriptorRewrite):
    """Rewrites the descriptors of a template.  Their new ids are given, and their roles are those of this cluster."""

    def __init__(
        self, definitions: Definitions, ids: Mapping[int, int], catalog: Catalog, target: DatabaseDescriptor, access: Access, is_past: bool
    ) -> None:
        super().__init__(definitions, None, catalog, target, access)
        self.ids |= ids
        self._is_past = is_past

    def _paused(self, part: Part) -> Part:
        """Pause row TTL only in a copy of the past, which may be made to get expired rows back."""
        return super()._paused(part) if self._is_past else part

    def _role_for(self, role_id: int, name: str) -> RoleDescriptor | None:
        return self._catalog.role_by_id(role_id)

    def _owned(self, part: Part) -> Part:
        return part

    def _roles(self, parts: Sequence[Part], database: DatabaseDescriptor | None) -> dict[int, int]:
        roles = super()._roles(parts, database)
        for table in () if self._access.role.is_superuser else self._definitions.tables:
            if table.owner_id > 0 and table.owner_id not in roles:
                # The user would get it, and with it rows that were closed to them.
                raise InsufficientPrivilegeError(f'permission denied to copy "{table.name}", whose owner was dropped meanwhile')
        return roles

    def _database(self, database: DatabaseDescriptor) -> DatabaseDescriptor:
        """Return the new database with the template's fields about its contents."""
        own = ("name", "owner_id", "grants", "settings", "comment", "is_template", "allows_connections", "connections_max")
        database = _replace(database, tablespace_id=self._target.tablespace_id or database.tablespace_id)
        return _replace(database, **{field: getattr(self._target, field) for field in own})


async def _given(number: int) -> int:
    return number
