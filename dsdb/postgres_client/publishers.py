"""What a subscriber asks of its source: the published tables, slots, a snapshot with its rows, and the stream of changes.

Implements `dsdb.sql.ports.publishers`.  The source is PostgreSQL 10 or later, or dsdb.  Methods raise SourceError.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from itertools import groupby

import trio

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import FeatureNotSupportedError, UndefinedObjectError
from dsdb.sql.ports.publishers import PublishedTable, SourceError
from dsdb.sql.types.builtin.pg_lsn import lsn_number, lsn_text

with deferrable_imports():
    from dsdb.postgres_client.connections import without_secrets
    from dsdb.postgres_client.link import Link, open_link

_SETUP = "SET search_path = ''; SET row_security = off"
"""Names in values and row filters come with their schemas.  A policy that would hide rows from the copy raises an error."""
_LIMIT_SILENCE = (
    "SELECT pg_catalog.set_config(name, '15s', false) FROM pg_catalog.pg_settings WHERE name = 'wal_sender_timeout' AND source <> 'client'"
)
"""Frees the slot of a node that hangs or is cut off about when another takes over.  The connection string may set another limit."""


def _name(name: str) -> str:
    """Quote a name.  Always, because the source has its own keywords."""
    return '"' + name.replace('"', '""') + '"'


def _text(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def _rows_of(table: PublishedTable) -> str:
    """Name a table without those that inherit from it, which are published by themselves."""
    return f"{'' if table.is_partitioned else 'ONLY '}{_name(table.schema)}.{_name(table.name)}"


class PostgresPublishers:
    """Opens connections to sources."""

    async def without_passwords(self, conninfo: str) -> str:
        """Check a connection string, and return it without its secrets."""
        # The first call loads the library.
        return await trio.to_thread.run_sync(without_secrets, conninfo)

    @asynccontextmanager
    async def connect(self, conninfo: str, application: str, *, replicates: bool = True) -> AsyncIterator["PostgresPublisher"]:
        """Connect.  replicates: for the commands of replication, of which a source allows few connections."""
        async with open_link(conninfo, fallback_application_name=application, replication="database" if replicates else "false") as link:
            await link.query(_SETUP)
            yield PostgresPublisher(link)


class PostgresPublisher:
    """A connection to a source.  read, write: as of `Link`, after `begin_copy` and `begin_changes`."""

    def __init__(self, link: Link) -> None:
        self._query, self._version = link.query, link.server_version
        self.read, self.write = link.read, link.write
        self.sends_generated = self._version >= 180_000
        """Whether its publications can have generated columns."""

    async def log_end(self) -> int:
        """Return the position up to which its log is durable."""
        return lsn_number((await self._query("IDENTIFY_SYSTEM"))[0][2] or "")

    async def present(self) -> tuple[int, int]:
        """Return the end of its log, 0 if it has none, and its time in microseconds.  This needs no connection for replication."""
        [[lsn, now_us]] = await self._query(
            "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END, "
            "(extract(epoch FROM now()) * 1000000)::int8"
        )
        return lsn_number(lsn or "0/0"), int(now_us or 0)

    async def unpublished(self, publication: str) -> list[tuple[str, str]]:
        """Return the schema and name of each table of users that stores logged rows, and that a publication lacks."""
        rows = await self._query(
            "SELECT n.nspname, c.relname FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace "
            "WHERE c.relkind = 'r' AND c.relpersistence = 'p' AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema' "
            "AND c.oid NOT IN (SELECT objid FROM pg_catalog.pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e') "
            f"EXCEPT SELECT schemaname, tablename FROM pg_catalog.pg_publication_tables WHERE pubname = {_text(publication)} ORDER BY 1, 2"
        )
        return [(schema or "", name or "") for schema, name in rows]

    async def published_partitions(self, publication: str) -> list[tuple[int, str, str]]:
        """Return the oid, the schema and the name of each logged partition that a publication has under its own name."""
        rows = await self._query(
            "SELECT c.oid, n.nspname, c.relname FROM pg_catalog.pg_publication_tables t "
            "JOIN pg_catalog.pg_namespace n ON n.nspname = t.schemaname "
            "JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename "
            f"WHERE t.pubname = {_text(publication)} AND c.relispartition AND c.relpersistence = 'p' ORDER BY 1"
        )
        return [(int(oid or 0), schema or "", name or "") for oid, schema, name in rows]

    async def publications(self) -> list[str]:
        """Return the names of its publications."""
        return [name or "" for [name] in await self._query("SELECT pubname FROM pg_catalog.pg_publication")]

    async def tables(self, publications: Sequence[str]) -> list[PublishedTable]:
        """Return the tables of some publications.  Raises FeatureNotSupportedError if these send different columns of one."""
        has_lists = self._version >= 150_000
        is_sent = "a.attnum > 0 AND NOT a.attisdropped" + (" AND a.attname = ANY (t.attnames)" if has_lists else "")
        # Since version 18 the view has a generated column only if it is sent.
        is_sent += " AND a.attgenerated = ''" if self._version >= 120_000 and not self.sends_generated else ""
        rows = await self._query(
            f"SELECT c.oid, t.pubname, n.nspname, c.relname, c.relkind, {'t.rowfilter' if has_lists else 'NULL'}, "
            f"a.attname, a.atttypid, a.atttypmod, {'a.attgenerated' if self.sends_generated else 'NULL'} "
            "FROM pg_catalog.pg_publication_tables t JOIN pg_catalog.pg_namespace n ON n.nspname = t.schemaname "
            "JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename "
            f"LEFT JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND {is_sent} "
            f"WHERE t.pubname IN ({', '.join(map(_text, publications))}) ORDER BY c.oid, t.pubname, a.attnum"
        )
        tables = [_table_of(list(group)) for _, group in groupby(rows, lambda row: row[0])]
        # Their rows come as those of a partitioned table.
        partitions = await self._partitions(tables)
        return [table for table in tables if table.oid not in partitions]

    async def generated_columns(self, oid: int) -> frozenset[str]:
        """Return the names of a table's generated columns."""
        rows = await self._query(f"SELECT attname FROM pg_catalog.pg_attribute WHERE attrelid = {oid} AND attgenerated <> ''")
        return frozenset([name or "" for [name] in rows])

    async def _partitions(self, tables: Sequence[PublishedTable]) -> set[int]:
        """Return the oids of the partitions of some tables, at all levels."""
        roots = {table.oid for table in tables if table.is_partitioned}
        pairs = await self._query("SELECT inhrelid, inhparent FROM pg_catalog.pg_inherits") if roots else []
        parents = {int(child or 0): int(parent or 0) for child, parent in pairs}

        def is_within(oid: int) -> bool:
            return oid in parents and (parents[oid] in roots or is_within(parents[oid]))

        return set(filter(is_within, parents))

    async def create_slot(self, name: str) -> int:
        """Create a slot, and return its position.  This waits for the source's open transactions."""
        return lsn_number((await self._query(f"CREATE_REPLICATION_SLOT {_name(name)} LOGICAL pgoutput NOEXPORT_SNAPSHOT"))[0][1] or "")

    async def drop_slot(self, name: str) -> bool:
        """Drop a slot as soon as nobody reads it.  Return whether it existed."""
        try:
            await self._query(f"DROP_REPLICATION_SLOT {_name(name)} WAIT")
        except SourceError as error:
            if error.sqlstate != UndefinedObjectError.sqlstate:
                raise
            return False
        return True

    async def slot_position(self, name: str) -> int | None:
        """Return up to where a slot's readers have confirmed its changes; None if it does not exist."""
        rows = await self._query(f"SELECT confirmed_flush_lsn FROM pg_catalog.pg_replication_slots WHERE slot_name = {_text(name)}")
        return lsn_number(rows[0][0] or "0/0") if rows else None

    async def begin_snapshot(self, slot_name: str) -> int:
        """Read from now on exactly the transactions that committed below a position, and return it.  The slot ends with the connection."""
        await self._query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ")
        rows = await self._query(f"CREATE_REPLICATION_SLOT {_name(slot_name)} TEMPORARY LOGICAL pgoutput USE_SNAPSHOT")
        return lsn_number(rows[0][1] or "")

    async def keep(self, tables: Sequence[PublishedTable]) -> None:
        """Keep others from rewriting some tables, which would look empty in the snapshot.  LOCK TABLE would need more rights."""
        if not tables:
            return
        await self._query("; ".join([f"SELECT 1 FROM {_rows_of(table)} LIMIT 0" for table in tables]))
        # The locks can only follow the snapshot.  The rows of pg_class are those of the snapshot, and the functions see the present.
        oids = sorted({table.oid for table in tables} | await self._partitions(tables))
        changed = await self._query(
            "SELECT n.nspname, c.relname FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace "
            f"WHERE c.oid IN ({', '.join(map(str, oids))}) AND (c.relfilenode <> pg_relation_filenode(c.oid) "
            "OR c.oid IS DISTINCT FROM to_regclass(quote_ident(n.nspname) || '.' || quote_ident(c.relname))::oid)"
        )
        for schema, name in changed:
            raise SourceError(f'the publisher has rewritten or replaced table "{schema}.{name}" just after the snapshot for its copy')

    async def begin_copy(self, table: PublishedTable) -> None:
        """Ask for the published rows and columns of a table, in the text format of COPY."""
        columns = ", ".join([_name(name) for name, *_ in table.columns])
        if table.row_filter is None and not table.is_partitioned and not table.generated and columns:
            await self._query(f"COPY {_name(table.schema)}.{_name(table.name)} ({columns}) TO STDOUT")
        else:
            await self._query(f"COPY (SELECT {columns} FROM {_rows_of(table)} WHERE {table.row_filter or 'true'}) TO STDOUT")

    async def begin_changes(self, slot_name: str, lsn: int, publications: Sequence[str]) -> None:
        """Ask for the transactions that commit at a position or later.  The caller must then write every few seconds."""
        if self._version >= 120_000:
            await self._query(_LIMIT_SILENCE)
        options = f"proto_version '1', publication_names {_text(','.join(map(_name, publications)))}"
        await self._query(f"START_REPLICATION SLOT {_name(slot_name)} LOGICAL {lsn_text(lsn)} ({options})")


def _table_of(rows: Sequence[Sequence[str | None]]) -> PublishedTable:
    """Combine the rows of one table, one for each publication and column."""
    oid, _, schema, name, kind = [value or "" for value in rows[0][:5]]
    # PostgreSQL 13 lists a partition twice if a publication names both it and its root.
    groups = groupby(dict.fromkeys(map(tuple, rows)), lambda row: row[1])
    lists = {tuple([(row[6], int(row[7] or 0), int(row[8] or 0)) for row in group if row[6]]) for _, group in groups}
    if len(lists) > 1:
        raise FeatureNotSupportedError(f'cannot use different column lists for table "{schema}.{name}" in different publications')
    filters = dict.fromkeys([row[5] for row in rows])
    row_filter = None if None in filters else " OR ".join([f"({each})" for each in filters])
    generated = frozenset([row[6] for row in rows if row[6] and row[9]])
    return PublishedTable(
        oid=int(oid), schema=schema, name=name, is_partitioned=kind == "p", columns=lists.pop(), row_filter=row_filter, generated=generated
    )
