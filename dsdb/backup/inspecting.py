"""SHOW BACKUP lists the tables of a backup and of its incremental ones.  CHECK BACKUP also does what a restore does, but writes nothing.

each file            compared with its checksum; every value converted to the type of its column
each backup          its descriptors get new ids in an empty catalogue of their own, and their keys and indexes are compiled
"""

import itertools
from collections.abc import Mapping, Sequence

import msgspec

from dsdb.backup.chain import Chain, Link, Rows, rows_at, time_for
from dsdb.backup.cluster.contents import all_databases, cluster_of, read_database
from dsdb.backup.definitions import Definitions, Part
from dsdb.backup.descriptor_rewrite import DescriptorRewrite, warning
from dsdb.backup.folder import BackupFolder
from dsdb.backup.manifest import SavedColumn, TableFile, sizes_differ
from dsdb.backup.new_ids import OBJECT_FIELDS, ids_in
from dsdb.backup.old_backups import OldBackup
from dsdb.backup.restoring import index_writer, unfinished_warning
from dsdb.backup.row_source import stored_values
from dsdb.backup.table_files import read_rows
from dsdb.backup.threads import in_thread
from dsdb.scheduler import turn
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.synchronous_calls import never_run
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import DEFAULT_DATABASE, FIRST_DATABASE_ID, DatabaseDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import ROOT, RoleDescriptor
from dsdb.sql.catalog.stored.row_types import row_type_of
from dsdb.sql.errors import DataCorruptedError, SqlError
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BIGINT, TEXT

_COLUMNS = tuple(
    ResultColumn(name, BIGINT if name in ("rows", "files", "bytes") else TEXT)
    for name in ("database", "schema_name", "table_name", "rows", "files", "bytes", "system_time", "problem")
)
_OF_THE_BACKUP = ("0A", "22", "2B", "3F", "42", "XX")
"""Classes of SQLSTATEs that say that definitions are wrong, and not that the cluster is busy."""


async def inspect(chain: Chain, execution: Execution, *, is_check: bool) -> Result:
    """List the tables, each with its first problem.  Raises SqlErrors; is_check: DataCorruptedError if there is any problem."""
    folder, first = chain.links[0]
    rows, databases = ([], [chain.links]) if first.cluster is None else await _of_cluster(chain.links)
    for link in itertools.chain(*databases):
        listed = await _listed(link, is_check=is_check)
        rows += listed if listed or first.cluster is None else [(link.saved.database, None, None, 0, 0, 0, link.saved.time, None)]
    problems = [str(row[-1]) for row in rows if row[-1] is not None]
    notices = unfinished_warning(chain)
    for links in databases if is_check else ():
        for link in links:
            try:
                notices += await _check_definitions(link, rows_at(links, link.saved.timestamp), execution, first.cluster is not None)
            except SqlError as error:
                if not error.sqlstate.startswith(_OF_THE_BACKUP):
                    raise
                problems.append(f"the tables of {link.saved.time} cannot be made: {error}")
    if is_check and problems:
        raise DataCorruptedError(
            f"the backup in {folder.name} is damaged: {problems[0]}", detail="\n".join(problems[1:]) or None, hint="Make a new full backup."
        )
    once = tuple([notice for at, notice in enumerate(notices) if notice not in notices[:at]])
    return Result("CHECK BACKUP" if is_check else "SHOW", columns=_COLUMNS, rows=rows, row_count=len(rows), notices=once)


async def _of_cluster(chain: Sequence[Link]) -> tuple[list[Row], list[list[Link]]]:
    """Return rows for the roles, settings, duties and unreadable databases in backups of the cluster, and the backups of the others."""
    rows: list[Row] = []
    for _, saved in chain:
        counts = {"roles": len(cluster_of(saved).roles), "settings": len(cluster_of(saved).settings)}
        duties = cluster_of(saved).duties
        others = {"schedules": len(duties.schedules), "changefeeds": len(duties.feeds), "range_settings": len(duties.rules)}
        counts |= {name: count for name, count in others.items() if count}
        rows += [(None, "system", name, count, 0, 0, saved.time, None) for name, count in counts.items()]
    databases: list[list[Link]] = []
    for database in all_databases(chain):
        try:
            databases.append(await in_thread(read_database, chain, database))
        except DataCorruptedError as error:
            rows.append((database.name, None, None, None, None, None, time_for(chain, database.end), error.message))
    return rows, databases


async def _listed(link: Link, *, is_check: bool) -> list[Row]:
    """Return a row for each table of a backup, and one for other files with a problem: only earlier moments need them."""
    saved, sizes = link.saved, await in_thread(link.folder.sizes)
    by_table: dict[int, list[tuple[TableFile, Sequence[SavedColumn]]]] = {0: [(file, ()) for file in saved.sequence_files]}
    for each in (*saved.tables, *saved.copies, *saved.changes):
        by_table.setdefault(each.table_id, []).extend((file, each.stored) for file in each.files)
    rows: list[Row] = []
    for table in saved.tables:
        files = by_table.pop(table.table_id)
        problem = await _problem(link.folder, sizes, files, reads_files=is_check)
        size = sum(file.bytes for file, _ in files)
        rows.append((saved.database, table.schema, table.name, table.rows, len(files), size, saved.time, problem))
    for files in by_table.values():
        problem = await _problem(link.folder, sizes, files, reads_files=is_check)
        rows += [] if problem is None else [(saved.database, None, None, None, len(files), None, saved.time, problem)]
    return rows


async def _problem(
    folder: BackupFolder, sizes: Mapping[str, int | None], files: Sequence[tuple[TableFile, Sequence[SavedColumn]]], *, reads_files: bool
) -> str | None:
    missing = sizes_differ(sizes, [file for file, _ in files])
    if missing or not reads_files:
        return "; ".join(missing) or None
    for file, columns in files:
        try:
            await in_thread(_read_values, folder, file, columns)
        except DataCorruptedError as error:
            return error.message
        except SqlError as error:
            # A value that its type refuses has one of the many errors of class 22.
            if not error.sqlstate.startswith("22"):
                raise
            return f"{file.name}: {error}"
    return None


def _read_values(folder: BackupFolder, file: TableFile, columns: Sequence[SavedColumn]) -> None:
    for batch in read_rows(folder, file, None):
        for column in columns:
            stored_values(batch, column)


async def _check_definitions(link: Link, rows: dict[int, Rows], execution: Execution, has_roles: bool) -> list[Notice]:
    """Make the objects of a backup in a catalogue that nobody else sees.  Return what a restore would warn of.  Raises SqlErrors.

    has_roles: whether it is part of a backup of the cluster.
    """
    definitions, notices = link.saved.definitions, list[Notice]()
    if definitions is None:
        old = OldBackup(link.saved, execution, None, is_check=True)
        definitions, _, _ = await old.translated(rows, None)
        notices += old.notices
    elif not rows.keys() >= set(definitions.stored):
        raise DataCorruptedError("the backup lacks the rows of one of them")
    missing = sorted(name for name in definitions.roles.values() if execution.catalog.role(name) is None)
    if missing and not has_roles:
        notices.append(warning(f"create these roles before a restore, which do not exist here: {', '.join(missing)}"))
    catalog = await _made(definitions, is_whole=link.saved.is_whole)
    binder = StatementBinder(catalog, SessionState(), never_run)
    for table in catalog.tables(FIRST_DATABASE_ID):
        index_writer(table, binder)
        await turn()
    return notices


async def _made(definitions: Definitions, *, is_whole: bool) -> Catalog:
    """Return a catalogue with the definitions in its only database.  Raises SqlErrors."""
    ids = itertools.count(FIRST_DATABASE_ID + 1)

    async def new_id() -> int:
        return next(ids)

    database = DatabaseDescriptor(database_id=FIRST_DATABASE_ID, name=DEFAULT_DATABASE)
    roles = [RoleDescriptor(role_id=next(ids), name=name) for name in definitions.roles.values()]
    catalog = Catalog(-1, [database], (), (), roles=roles)
    editor = CatalogEditor(catalog, new_id)
    if not is_whole:
        definitions = _without_other_tables(definitions)
    await DescriptorRewrite(
        definitions, None if is_whole else definitions.stored, catalog, database, Access(catalog, ROOT.name, ROOT)
    ).edit(editor)
    return catalog.changed(editor.changes)


def _without_other_tables(definitions: Definitions) -> Definitions:
    """Return definitions that need no table but those with rows: the others are in a database that only a restore names.

    Composite types stand for the row types of the others.
    """
    replace = msgspec.structs.replace
    known = {*definitions.parts, *[labels.type_id for labels in definitions.database.types]}
    parts: list[Part] = [*definitions.schemas, *definitions.sequences]
    parts += [
        replace(each, references=()) if isinstance(each, RoutineDescriptor) and each.references else each for each in definitions.members
    ]
    for table in definitions.tables:
        row = row_type_of(table).fields
        if table.table_id in definitions.stored:
            parts.append(replace(table, policies=(), references=(), triggers=()))
        elif row is not None and known.issuperset(ids_in(row, OBJECT_FIELDS)):
            type_ = CompositeDescriptor(type_id=table.table_id, database_id=table.database_id, name=table.name, schema_id=table.schema_id)
            parts.append(replace(type_, names=row.names, types=row.types))
    return definitions.with_parts(parts)
