"""Dumps a database to files, and loads them again.

    DIR/schema.sql          all CREATE statements (`SHOW CREATE DATABASE`): for people and other databases; `load` does not read it
    DIR/1.parquet …         the rows of each table
    DIR/large_objects.…     the bytes of large objects (`large_object_dump`)
    DIR/manifest.json       the tables, with their files and numbers of rows; written last

Invariants:
- One read-only transaction reads all tables, so the dump has the whole of every other transaction, or nothing of it.
- A directory without a manifest is not a dump, so an interrupted dump cannot be mistaken for a complete one.
- Loading is one transaction: it stores all tables and rows, or none.  After it, constraints are validated, and materialized views filled.
- What held only when it was written is a warning: a CHECK that reads the clock stays NOT VALID, a view that cannot be computed stays empty.
- Releases that know only tables can load a dump that has only tables (`formats.DUMP` 1).
- A loaded sequence continues after the last value that it gave.

Not dumped: roles, settings, splits, and the cluster's placement.
"""

import contextlib
import json
import re
from collections.abc import Callable, Iterator, Sequence
from itertools import takewhile
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from dsdb.backup import old_statements
from dsdb.backup.old_statements import OldTable
from dsdb.cli.large_object_dump import DumpedObjects, dump_bytes, load_bytes, read_objects
from dsdb.cli.row_progress import counted
from dsdb.driver.copying import copy_in, copy_out
from dsdb.driver.ingest import quoted
from dsdb.errors import DatabaseError, DataError, OperationalError, ProgrammingError
from dsdb.files.client_columns import ArrayShapeError
from dsdb.files.folders import Folder
from dsdb.files.locations import Location
from dsdb.files.options import FileOptions, options_of
from dsdb.sql.text import plurals
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.storage import formats

if TYPE_CHECKING:
    from dsdb.driver.connection import Connection

MANIFEST = "manifest.json"
SCHEMA = "schema.sql"
_PUBLIC = "public"
_PLAIN = ("sequence", "position", "table")
"""Kinds of statements that dumps of version 1 have, for objects in schema `public`."""
_FIRST = ("setting", "tablespace", "schema", "extension", "dictionary", "configuration", "type", "routine", "sequence")
"""Kinds of statements that can come before all tables."""
_NEXTVAL = re.compile(r"nextval\('(.*)'\)")
_PLACEMENT = re.compile(r'(?P<head>ALTER \w+ (?P<name>(?:"[^"]*"|[^" ])+) CONFIGURE PLACEMENT \()(?:(?P<replicas>replicas = \d+), )?')
_HAS_OBJECTS = re.compile(r"CREATE (UNLOGGED TABLE|TABLE|TYPE|DOMAIN) .* reg(class|type|proc)", re.DOTALL)
_AFTER_ROWS = re.compile("ALTER TABLE|CREATE (CONSTRAINT )?TRIGGER|CREATE POLICY")
_SCHEMA = re.compile(r"CREATE SCHEMA (.*)", re.DOTALL)
_UNDEFINED_TABLE = "42P01"
_CHECK_VIOLATION = "23514"
_OF_CONDITIONS = ("22", "42704")
"""SQLSTATEs and classes with which a CHECK fails for the session, as for a setting of the application that it lacks."""
_OF_QUERIES = ("21", "22", "23", "42", "55")
"""Classes of SQLSTATEs with which a query fails for its rows, its settings, or another view that is empty."""


class DumpedCounter(msgspec.Struct, frozen=True, kw_only=True):
    """A sequence and its position, as for `setval`.  table, column: the column that owns it; CREATE TABLE creates it then."""

    name: str
    create: str
    last_value: int
    is_called: bool
    table: str | None
    column: str | None


class DumpedSequence(msgspec.Struct, frozen=True, kw_only=True):
    """The sequence of a column's default, which older releases write and read.  is_own: CREATE TABLE creates it."""

    column: str
    name: str
    is_own: bool


class DumpedTable(msgspec.Struct, frozen=True, kw_only=True):
    """A table: its definition, and its rows in a file of the dump.  file: empty if it has no columns that could be there."""

    name: str
    create: str
    file: str
    rows: int
    sequences: tuple[DumpedSequence, ...] = ()
    schema: str = _PUBLIC
    columns: tuple[str, ...] = ()
    """Columns in the file; empty for all."""
    before: tuple[str, ...] = ()
    """Statements between the previous table and this one, for the types, routines and views that it needs."""

    @property
    def sql_name(self) -> str:
        """Its name in statements."""
        return _sql_name(self.schema, self.name)


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """The contents of a dump."""

    version: int
    database: str
    format: str
    tables: tuple[DumpedTable, ...]
    counters: tuple[DumpedCounter, ...] = ()
    before: tuple[str, ...] = ()
    """Statements before the tables: schemas, types, routines and sequences."""
    after: tuple[str, ...] = ()
    """Statements after all rows: defaults, owners and positions of sequences, views, constraints, triggers, comments."""
    last: tuple[str, ...] = ()
    """Statements after the commit."""
    rights: tuple[str, ...] = ()
    """Statements about policies, owners and rights, after the others of the transaction."""
    locale: str = ""
    """The options of CREATE DATABASE that give the order of its texts; empty for that of code points."""
    object_files: tuple[str, ...] = ()
    """The files with the bytes of large objects, which `before` creates."""
    placements: tuple[str, ...] = ()
    """CONFIGURE PLACEMENT for the database, its schemas and its tables.  One that this cluster refuses is a warning."""


class Statement(NamedTuple):
    """A row of SHOW CREATE DATABASE."""

    kind: str
    schema: str
    name: str
    text: str


def dump(connection: "Connection", directory: str, file_format: str) -> Iterator[tuple[str, int]]:
    """Write a dump; yield the name and number of rows of each table once written.  Raises DatabaseError, and leaves no files then."""
    folder = Folder(directory)
    if folder.has(MANIFEST):
        raise ProgrammingError(f"{folder.name} holds a dump already", hint="Give another directory, or remove it.")
    folder.make()
    options = options_of("dump", {"format": file_format})
    written: list[str] = []
    tables: list[DumpedTable] = []
    try:
        # The default level may be READ COMMITTED, which would read each table at another moment.
        connection.execute("BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY")
        _use_settings(connection)
        connection.execute("SET LOCAL row_security = off")  # an error is better than a dump without the rows that policies hide
        statements = [Statement(*row) for row in connection.execute("SHOW CREATE DATABASE").fetchall()]
        for number, table in enumerate([each for each in statements if each.kind == "table"], start=1):
            file = f"{number}.{file_format}"
            name, columns = _sql_name(table.schema, table.name), _stored_columns(connection, table)
            if columns is None:
                file, columns = "", []
                [[rows]] = connection.execute(f"SELECT count(*) FROM ONLY {name}").fetchall()
            else:
                written.append(file)
                rows = _dump_rows(connection, table, columns, folder.file(file), options)
            sequences = _sequences(connection, name, table.text)
            tables.append(
                DumpedTable(
                    name=table.name,
                    create=table.text,
                    file=file,
                    rows=rows,
                    sequences=sequences,
                    schema=table.schema,
                    columns=tuple(columns),
                )
            )
            yield table.name, rows
        counters, locale = _counters(connection), _locale(connection)
        objects = DumpedObjects() if _is_early_release(connection) else read_objects(connection)
        object_files = dump_bytes(connection, objects.oids, folder, written)
        connection.execute("COMMIT")
        written.append(SCHEMA)
        folder.write(SCHEMA, "".join(f"{each.text};\n\n" for each in statements).encode())
        manifest = Manifest(version=1, database=connection.database, format=file_format, tables=tuple(tables), counters=tuple(counters))
        if objects.oids or any(each.kind not in _PLAIN or each.schema != _PUBLIC for each in statements):
            manifest = _with_statements(manifest, statements)
        before, rights = (*objects.created, *manifest.before), (*manifest.rights, *objects.rights)
        manifest = msgspec.structs.replace(
            manifest, placements=_placements(connection), locale=locale, object_files=object_files, before=before, rights=rights
        )
        folder.write(MANIFEST, json.dumps(msgspec.to_builtins(manifest), indent=1, ensure_ascii=False).encode())
    except BaseException:
        for file in written:
            with contextlib.suppress(DatabaseError):
                folder.remove(file)
        raise


def _placements(connection: "Connection") -> tuple[str, ...]:
    """Return the statements that place the objects of the database; none if the node is too old to list them."""
    try:
        rows = connection.execute("SELECT statement FROM system.placements WHERE database_name = ?", [connection.database]).fetchall()
    except ProgrammingError as error:
        if error.sqlstate != _UNDEFINED_TABLE:
            raise
        return ()
    return tuple([text for (text,) in rows])


def _dump_rows(connection: "Connection", table: Statement, columns: Sequence[str], file: Location, options: FileOptions) -> int:
    """Write the rows of a table.  A column with arrays that are not flat is written again as text, which keeps every shape."""
    name, outputs = _sql_name(table.schema, table.name), list(map(quoted, columns))
    while True:
        try:
            with counted(f"Dumping {table.name}") as progress:
                query = f"SELECT {', '.join(outputs) or '*'} FROM ONLY {name}"
                return copy_out(connection, query, file, None, options, progress, is_dump=True)
        except ArrayShapeError as error:
            outputs = outputs or [quoted(each[0]) for each in connection.execute(f"SELECT * FROM {name} LIMIT 0").description or ()]
            outputs[error.place] = f"CAST({outputs[error.place]} AS text) AS {outputs[error.place]}"


def _with_statements(manifest: Manifest, statements: Sequence[Statement]) -> Manifest:
    """Return a manifest with all statements, in their order."""
    runs: list[list[Statement]] = [[]]
    for each in statements:
        if each.kind == "table" or (not manifest.tables and len(runs) == 1 and each.kind not in _FIRST):
            runs.append([])
        if each.kind not in ("setting", "table", "policy", "rights", "validation", "ttl"):
            runs[-1].append(each)
    before, *others = [tuple([each.text for each in run]) for run in runs]
    tables = [msgspec.structs.replace(table, before=texts) for table, texts in zip(manifest.tables, ((), *others))]
    return msgspec.structs.replace(
        manifest,
        version=formats.DUMP,
        counters=(),
        before=before,
        tables=tuple(tables),
        after=others[-1] if others else (),
        last=_texts(statements, "validation", "ttl"),
        rights=_texts(statements, "policy", "rights"),
    )


def load(
    connection: "Connection", directory: str, *, with_rights: bool = True, warn: Callable[[str], None] = lambda text: None
) -> Iterator[tuple[str, int]]:
    """Load a dump; yield the name and number of rows of each table after the commit.  Raises DatabaseError, and loads nothing then.

    with_rights: give the tables the policies, owners and rights of the dump, whose roles must exist; warn: is told what differs from the
    dumped database.

    An error about foreign keys that do not hold comes after the last table, when all is loaded.
    """
    folder = Folder(directory)
    stored = _read_manifest(folder)
    manifest = _mended(stored, warn)
    options = options_of("dump", {"format": manifest.format})
    paths = _SearchPaths(connection, manifest)
    with connection.transaction():
        _use_settings(connection)
        if _locale(connection) != manifest.locale:
            wanted = manifest.locale or "LC_COLLATE 'C'"
            warn(f"texts get the order of this database, which has another locale: CREATE DATABASE ... {wanted} gives that of the dump")
        for statement in manifest.before:
            connection.execute(statement)
        load_bytes(connection, folder, manifest.object_files)
        for table in manifest.tables:
            paths.enter(table.schema)
            for statement in (*table.before, table.create):
                connection.execute(statement)
        early = _before_rows(manifest)
        for statement in early:
            paths.enter(old_statements.schema_of(statement))
            connection.execute(statement)
        for table in manifest.tables:
            paths.enter(table.schema)
            if table.file:
                _load_rows(connection, table, folder.file(table.file), options)
            elif table.rows:
                connection.cursor().executemany(f"INSERT INTO {table.sql_name} DEFAULT VALUES", [()] * table.rows)
            if not stored.counters and not stored.after:
                _advance(connection, table)
        for statement in manifest.after[len(early) :]:
            paths.enter(old_statements.schema_of(statement))
            connection.execute(statement)
        for statement in manifest.rights if with_rights else ():
            paths.enter(old_statements.schema_of(statement))
            _grant(connection, statement)
    yield from [(table.name, table.rows) for table in manifest.tables]
    if manifest.last or manifest.placements:
        [[search_path]] = connection.execute("SHOW search_path").fetchall()
        connection.execute(f"SET search_path = {_PUBLIC}")
        try:
            _place(connection, manifest, warn)
            _finish(connection, manifest.last, warn)
        finally:
            with contextlib.suppress(DatabaseError):
                connection.execute("SELECT set_config('search_path', ?, false)", [search_path])


def _place(connection: "Connection", manifest: Manifest, warn: Callable[[str], None]) -> None:
    """Give the loaded objects their placements, and this database that of the dumped one."""
    dumped, own = (f"ALTER DATABASE {quoted_name(name)} " for name in (manifest.database, connection.database))
    for text in manifest.placements:
        statement = own + text.removeprefix(dumped) if text.startswith(dumped) else text
        _place_object(connection, statement, warn)


def _place_object(connection: "Connection", statement: str, warn: Callable[[str], None]) -> None:
    """Run CONFIGURE PLACEMENT, and name its object in the warnings.  If it is refused, keep the number of replicas, as RESTORE does."""
    parts, earlier = _PLACEMENT.match(statement), connection.notices[:]
    connection.notices.clear()
    try:
        connection.execute(statement)
    except DatabaseError as error:
        if parts and parts["replicas"]:
            _place_object(connection, f"{parts['head']}{parts['replicas']})", warn)
            statement = parts["head"] + statement[parts.end() :]
        warn(f"a placement was left out, because {error}; to restore it: {statement}")
    for notice in connection.notices:
        warn(f"the placement of {parts['name']}: {notice}" if parts else notice)
    connection.notices[:] = earlier


def _before_rows(manifest: Manifest) -> list[str]:
    """Return the first statements of `after` if rows may name the views and routines that they create, as those of REGCLASS do."""
    texts = [*manifest.before, *[text for table in manifest.tables for text in (*table.before, table.create)]]
    if not any(map(_HAS_OBJECTS.match, texts)):
        return []
    return list(takewhile(lambda text: not _AFTER_ROWS.match(text), manifest.after))


class _SearchPaths:
    """Lets a type without a schema, as released versions wrote it, be that of the relation's own schema rather than of another one."""

    def __init__(self, connection: "Connection", manifest: Manifest) -> None:
        self._connection = connection
        self._schemas = [match[1] for text in manifest.before if (match := _SCHEMA.fullmatch(text))]
        self._entered: str | None = None

    def enter(self, schema: str) -> None:
        """Set the search_path of the transaction for the statements about a schema's relations."""
        if schema != self._entered:
            self._entered = schema
            self._connection.execute(f"SET LOCAL search_path = {', '.join([_PUBLIC, quoted_name(schema), *self._schemas])}")


def _mended(manifest: Manifest, warn: Callable[[str], None]) -> Manifest:
    """Return a manifest of any version with statements that run: `before`, those of the tables, `after`, `rights` and `last`."""
    before = [*manifest.before, *[counter.create for counter in manifest.counters if counter.table is None]]
    if not manifest.before and not manifest.after and not manifest.counters:
        used = {sequence.name: None for table in manifest.tables for sequence in table.sequences if not sequence.is_own}
        before += [f"CREATE SEQUENCE {quoted(name)}" for name in used]
    owned = {
        quoted_name(each.name): (each.create, f"ALTER SEQUENCE {quoted(each.name)} OWNED BY {quoted(each.table)}.{quoted(each.column)}")
        for each in manifest.counters
        if each.table is not None and each.column is not None
    }
    after = [*map(_restart, manifest.counters), *manifest.after]
    others = [*before, *[text for each in manifest.tables for text in each.before], *after]
    mended = old_statements.repaired_tables([OldTable(each.schema, each.name, each.create) for each in manifest.tables], others, owned)
    for text in mended.warnings:
        warn(text)
    tables, checks, last = [], [], list(manifest.last)
    for table, text in zip(manifest.tables, mended.creates):
        create, added, validated = old_statements.without_changing_checks(OldTable(table.schema, table.name, text))
        tables.append(msgspec.structs.replace(table, create=create))
        checks += added
        last += validated
    after = [*mended.after, *checks, *old_statements.with_index_schemas(after, mended.creates)]
    rights = old_statements.without_former_cron_grants(manifest.rights)
    return msgspec.structs.replace(
        manifest, before=(*before, *mended.before), tables=tuple(tables), after=tuple(after), rights=rights, last=tuple(last)
    )


def _use_settings(connection: "Connection") -> None:
    """Let the statements of this transaction mean the same, whatever the role, the database or the connection have set."""
    connection.execute(f"SET LOCAL search_path = {_PUBLIC}")
    connection.execute("SET LOCAL TimeZone = 'UTC'")
    # Released versions allowed indexes that depend on the time zone.
    if not _is_early_release(connection):
        connection.execute("SET LOCAL check_immutability = off")
        connection.execute("SET LOCAL standard_conforming_strings = on")
        connection.execute("SET LOCAL xmloption = content")
        connection.execute("SET LOCAL check_function_bodies = off")


def _is_early_release(connection: "Connection") -> bool:
    """Tell whether the node lacks the setting check_immutability, and with it much of pg_catalog."""
    return connection.execute("SELECT current_setting('check_immutability', true)").fetchall() == [(None,)]


def _locale(connection: "Connection") -> str:
    """Return `Manifest.locale` of the connection's database."""
    if _is_early_release(connection):
        return ""
    [(version,)] = connection.execute("SELECT current_setting('postgres_version', true)").fetchall()
    of_icu = "daticulocale" if version in (None, "15") else "datlocale"
    query = f"SELECT datcollate, {of_icu} FROM pg_database WHERE datname = current_database() AND datcollversion IS NOT NULL"
    for collate, icu_locale in connection.execute(query).fetchall():
        return f"LOCALE {quoted_text(collate)}" if icu_locale is None else f"LOCALE_PROVIDER icu ICU_LOCALE {quoted_text(icu_locale)}"
    return ""


def _finish(connection: "Connection", statements: Sequence[str], warn: Callable[[str], None]) -> None:
    """Validate constraints and fill materialized views, each in its own transaction.  Raises the first DatabaseError after all."""
    failure: DatabaseError | None = None
    for statement in statements:
        try:
            connection.execute(statement)
        except DatabaseError as error:
            if error.sqlstate == _CHECK_VIOLATION:
                warn(f"the constraint stays NOT VALID: {error.message}")
            elif not statement.startswith("REFRESH") and (error.sqlstate or "").startswith(_OF_CONDITIONS):
                warn(f"the constraint stays NOT VALID, because {statement} fails: {error.message}")
            elif statement.startswith("REFRESH") and (error.sqlstate or "").startswith(_OF_QUERIES):
                warn(f"the view stays empty, because {statement} fails: {error.message}")
            else:
                failure = failure or error
    if failure is not None:
        failure.hint = f"The dump is loaded, but some constraints stay NOT VALID, or views empty.  {failure.hint or ''}".rstrip()
        raise failure


def _grant(connection: "Connection", statement: str) -> None:
    try:
        connection.execute(statement)
    except DatabaseError as error:
        if error.sqlstate == "42704":
            error.hint = "Create the role first, or load with --no-privileges."
        raise


def _load_rows(connection: "Connection", table: DumpedTable, file: Location, options: FileOptions) -> None:
    with counted(f"Loading {table.name}") as progress:
        rows, _ = copy_in(connection, table.sql_name, table.columns, [file], options, progress=progress)
    if rows != table.rows:
        found = plurals.counted(rows, "row")
        raise DataError(f"{table.file} of the dump has {found}, and the manifest says {table.rows}", sqlstate="22000")


def _advance(connection: "Connection", table: DumpedTable) -> None:
    """Have sequences go on behind what was loaded."""
    for sequence in table.sequences:
        [[highest]] = connection.execute(f"SELECT max({quoted(sequence.column)}) FROM {quoted(table.name)}").fetchall()
        if highest is not None and highest > 0:
            name = quoted(sequence.name).replace("'", "''")
            connection.execute(f"SELECT setval('{name}', {int(highest)})")


def _read_manifest(folder: Folder) -> Manifest:
    if not folder.has(MANIFEST):
        hint = f"It holds a backup: use RESTORE FROM {quoted_text(folder.name)}." if folder.has("backup.json") else None
        raise OperationalError(f"{folder.name} holds no whole dump: there is no {MANIFEST}", sqlstate="58P01", hint=hint)
    name = folder.file(MANIFEST).name
    try:
        manifest = msgspec.json.decode(folder.read(MANIFEST), type=Manifest)
    except msgspec.DecodeError as error:
        raise DataError(f"{name} is no manifest of a dump: {error}", sqlstate="22000") from None
    if not 1 <= manifest.version <= formats.DUMP:
        raise DataError(f"{name} is of version {manifest.version}: versions up to {formats.DUMP} can be loaded", sqlstate="22000")
    return manifest


def _sequences(connection: "Connection", name: str, create: str) -> tuple[DumpedSequence, ...]:
    found = []
    for column, _, _, default, *_ in connection.execute(f"SHOW COLUMNS FROM {name}").fetchall():
        match = _NEXTVAL.fullmatch(str(default or ""))
        if match is not None:
            found.append(DumpedSequence(column=column, name=match[1], is_own=str(default) not in create))
    return tuple(found)


def _counters(connection: "Connection") -> list[DumpedCounter]:
    return [
        DumpedCounter(name=name, create=create, last_value=last_value, is_called=is_called, table=table, column=column)
        for name, create, last_value, is_called, table, column in connection.execute("SHOW SEQUENCES").fetchall()
    ]


def _restart(counter: DumpedCounter) -> str:
    """Return the statement that sets a sequence to its position in the dump."""
    return f"SELECT setval({quoted_text(quoted_name(counter.name))}, {counter.last_value}, {'true' if counter.is_called else 'false'})"


def _stored_columns(connection: "Connection", table: Statement) -> list[str] | None:
    """Return the names of the columns to dump; [] if these are all, because no column is generated; None if there are none."""
    wanted = "table_schema = ? AND table_name = ? ORDER BY ordinal_position"
    query = f"SELECT column_name, is_generated FROM information_schema.columns WHERE {wanted}"
    columns = connection.execute(query, [table.schema, table.name]).fetchall()
    given = [str(name) for name, is_generated in columns if is_generated != "ALWAYS"]
    if not given:
        return None
    return given if len(given) < len(columns) else []


def _sql_name(schema: str, name: str) -> str:
    return f"{quoted(schema)}.{quoted(name)}"


def _texts(statements: Sequence[Statement], *kinds: str) -> tuple[str, ...]:
    return tuple([each.text for each in statements if each.kind in kinds])
