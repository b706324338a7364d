"""Reads the transactions that have changed the tables of some publications, step by step, in the order of their commits.

    resolved ──────────── step ───────────▶│ C │──────── step ───────▶ goal, a fresh timestamp
             the catalogue before C         step: the transaction that has changed a published table, or a publication

A step reads all versions within a span of time, as a changefeed does, with one request for each range that has published rows.  That also
keeps later commits out of this time.  The versions with one timestamp are one transaction.

Invariants:
- A consumer that begins at position P, with the published rows as they were just before P, and applies the stream in order, has after
  each Commit exactly the published rows at that transaction's timestamp.  So no transaction is missing, divided, repeated or out of order.
- The transactions follow from the stored versions alone, so any node gives the same ones from any position.
- A step reads with the catalogue of its time, so it needs no lease.
- A step sends nothing before it has read everything.  So a failed read is simply repeated, and a gap is an error.
"""

import logging
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import aclosing
from copy import copy
from functools import partial
from typing import NamedTuple, NoReturn, TypeAlias

import trio

from dsdb.protocol.postgres.replication_commands import StartReplication
from dsdb.publishing.relations import Relation, ValueForms
from dsdb.publishing.sorted_changes import Kind, SortedChanges, change_of, row_change
from dsdb.publishing.sources import Source, sources_of
from dsdb.publishing.transactions import Messages, Tables, TransactionEncoder
from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_rows import VERSION_KEY, Cut, decoded_rows, load_catalog, read_cuts
from dsdb.sql.catalog.code.publications import PublicationDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.jobs.replication_slots import REACH
from dsdb.sql.catalog.jobs.subscriptions import ORIGINS
from dsdb.sql.catalog.row_layouts import is_rewritten
from dsdb.sql.errors import (
    CannotConnectNowError,
    InvalidCatalogNameError,
    InvalidParameterError,
    ObjectNotInStateError,
    UndefinedObjectError,
)
from dsdb.sql.history.table_changes import stored_changes, stored_pages
from dsdb.sql.ports.transactions import PortError, Transaction, VersionBatch
from dsdb.sql.session.context.execution import StatementServices
from dsdb.sql.session.settings.values import Settings
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.builtin.pg_lsn import lsn_text
from dsdb.storage.keys import Span, decode_index_prefix, index_prefix, point_span, prefix_span
from dsdb.storage.timestamp import Timestamp, after, before, from_milliseconds

log = logging.getLogger("dsdb.publishing")

Send: TypeAlias = Callable[[Messages, Timestamp | None], Awaitable[None]]

BUSY_PAUSE_S, IDLE_PAUSE_S = 0.1, 0.2
"""Pause after a round with changes, and after one without.  A commit waits for two pauses at most."""
SLOW_PAUSE_S = 0.4
"""If a round takes long although it finds nothing, the pause is as long, up to this."""
RETRY_S, PATIENCE_S = 0.2, 60.0
"""Pause after a failed read, and the time after which the consumer gets the error."""
WINDOW_MIN_MS, WINDOW_FIRST_MS, WINDOW_MAX_MS = 1_000, 10_000, 3_600_000
"""The time that one step of a backlog covers.  It grows until the changes no longer fit into memory."""

Reader: TypeAlias = Callable[[], Transaction]


class VersionsGoneError(ObjectNotInStateError):
    """Garbage collection has removed versions that the stream needs."""


class _Version(NamedTuple):
    """A version of the catalogue, and what is published in it.  names: of the publications that exist; cuts: of its transaction."""

    catalog: Catalog
    database: str
    names: frozenset[str]
    sources: dict[int, Source]
    cuts: Sequence[Cut]


class _Step(NamedTuple):
    """What was read up to a timestamp."""

    until: Timestamp
    version: _Version
    parts: Sequence[Tables]


class CommitStream:
    """The stream of one consumer, from a position on.  settings: of its session."""

    def __init__(
        self, services: StatementServices, database_id: int, command: StartReplication, settings: Settings, position: Timestamp
    ) -> None:
        self._services, self._database_id, self._names = services, database_id, command.publications
        self._forms = ValueForms(services, settings, is_binary=command.is_binary)
        self._encoder = TransactionEncoder(services.duckdb.spill_directory, is_local_only=command.is_local_only)
        self._resolved = before(position)
        """All transactions up to here were sent."""
        self._version: _Version
        """That of `_resolved`."""
        self._relations = _Relations(self._forms)
        self._versions: deque[Timestamp] = deque()
        self._versions_until = self._resolved
        """When the later versions of the catalogue were committed, as far as that was read."""
        self._window_ms = WINDOW_FIRST_MS
        self.is_behind = True
        """Whether it has not reached the present yet."""

    async def open(self, present: Catalog) -> None:
        """Read the catalogue at the first position.  Raises UndefinedObjectError if a publication exists neither then nor now."""

        async def read() -> _Version:
            await self._read_versions(await self._fresh())
            return await self._version_at(self._resolved, None)

        self._version = await self._patiently(read)
        known = self._version.names | {each.name for each in present.publications(self._database_id)}
        if missing := [name for name in self._names if name not in known]:
            raise UndefinedObjectError(f'publication "{missing[0]}" does not exist')

    async def run(self, send: Send, check: Callable[[], Awaitable[None]]) -> NoReturn:
        """Send the stream until cancelled.  Raises VersionsGoneError, and other SqlErrors.

        send: takes the next messages; and at the end of a step a position before which all transactions were sent, else None.
        check: is awaited between reading changes and sending them, and may end the stream.
        """
        goal = await self._patiently(self._fresh)
        while True:
            began, has_changes = trio.current_time(), False
            while self._resolved < goal:
                has_changes |= await self._step(goal, send, check)
            self.is_behind, busy_s = False, trio.current_time() - began
            # A read at a fresh timestamp would make the commits that are under way take later ones, and check their reads again.
            goal = await self._patiently(self._fresh)
            await trio.sleep(BUSY_PAUSE_S if has_changes else min(max(IDLE_PAUSE_S, busy_s), SLOW_PAUSE_S))

    async def _fresh(self) -> Timestamp:
        return await self._services.begin().read_timestamp()

    async def _patiently[T](self, read: Callable[[], Awaitable[T]]) -> T:
        """Repeat a read while the cluster fails to answer.  Raises VersionsGoneError, CannotConnectNowError."""
        end = trio.current_time() + PATIENCE_S
        while True:
            try:
                return await read()
            except InvalidParameterError as error:
                raise VersionsGoneError(error.message) from error
            except (PortError, CannotConnectNowError) as error:
                if trio.current_time() > end:
                    raise CannotConnectNowError(f"the changes cannot be read now: {error}") from error
                log.info("a stream of changes reads again: %s", error)
            await trio.sleep(RETRY_S)

    async def _step(self, goal: Timestamp, send: Send, check: Callable[[], Awaitable[None]]) -> bool:
        """Send the transactions up to a timestamp, or the first ones.  Return whether there were changes."""
        until = min(goal, Timestamp(self._resolved + from_milliseconds(self._window_ms)))
        with SortedChanges(self._services.duckdb.spill_directory) as changes:
            step = await self._patiently(lambda: self._read(changes, until))
            if not changes.is_empty:
                await self._patiently(check)
            for messages in self._encoder.pieces(changes, step.parts):
                await send(messages, None)
                await turn(is_urgent=True)
            self._resolved, self._version = step.until, step.version
            if changes.has_spilled:
                self._window_ms = max(self._window_ms // 2, WINDOW_MIN_MS)
            elif step.until == until < goal:
                self._window_ms = min(self._window_ms * 2, WINDOW_MAX_MS)
            # Any other end of a step may lie among the positions of the next transaction's changes.
            await send([], after(goal) if step.until == goal else Timestamp(step.until - REACH))
            return not changes.is_empty

    # ---- Reading ----

    async def _read(self, changes: SortedChanges, until: Timestamp) -> _Step:
        """Read up to a timestamp, up to just before the next change of what is published, or else that change."""
        changes.close()
        await self._read_versions(until)
        old = new = self._version
        while self._versions and (ts := self._versions[0]) <= until:
            if ts > self._resolved:
                new = await self._version_at(ts, old.catalog)
            if (new.sources, new.names) != (old.sources, old.names) or (new.cuts and new is not old):
                is_next = before(ts) == self._resolved
                until, new = (ts, new) if is_next else (before(ts), old)
                break
            # It means the same for all rows, so it can also stand for the version before it.
            old = self._version = new
            self._versions.popleft()
        if dropped := sorted(old.names - new.names):
            hint = f"To go on without it, skip this change: pg_replication_slot_advance to {lsn_text(until + 1)}."
            raise UndefinedObjectError(f'publication "{dropped[0]}" does not exist', detail="It was dropped or renamed.", hint=hint)
        self._forms.use(new.catalog, new.database)
        self._relations.use(new.sources)
        if new is old:
            await self._read_rows(changes, self._relations.spans, until)
        parts = [Tables(self._relations)] if new is old else await self._read_parts(changes, old.catalog, new, until)
        if not changes.is_empty:
            await self._read_origins(changes, until)
        return _Step(until, new, parts)

    async def _read_versions(self, until: Timestamp) -> None:
        if until > self._versions_until:
            async with self._changes([point_span(VERSION_KEY)], self._versions_until, until) as batches:
                self._versions += sorted([ts async for batch in batches for ts in batch.timestamps])
            self._versions_until = until

    async def _version_at(self, ts: Timestamp, known: Catalog | None) -> _Version:
        catalog = await load_catalog(self._services.begin(read_ts=ts), known)
        database = catalog.descriptor("database", self._database_id)
        if database is None:
            raise InvalidCatalogNameError("the database of the replication slot was dropped")
        publications, cuts = self._publications(catalog), await read_cuts(self._services.begin(read_ts=ts), catalog.version)
        names = frozenset([each.name for each in publications])
        return _Version(catalog, database.name, names, sources_of(publications, catalog, catalog.tables(self._database_id)), cuts)

    def _publications(self, catalog: Catalog) -> list[PublicationDescriptor]:
        return [each for each in catalog.publications(self._database_id) if each.name in self._names]

    async def _read_parts(self, changes: SortedChanges, old: Catalog, new: _Version, ts: Timestamp) -> list[Tables]:
        """Read a transaction that has changed the catalogue: the part before each of its cuts, and then the rest of all tables."""
        parts, last, ended = list[Tables](), old, dict[int, tuple[TableDescriptor | None, int]]()
        for part, cut in enumerate([*new.cuts, None]):
            catalog, relations = (new.catalog, self._relations) if cut is None else self._at_cut(cut, last, new.database)
            stored = list[TableDescriptor]()
            for table in [each.table for table_id, each in relations.sources.items() if cut is None or cut.table_id == table_id]:
                first, copy_id = ended.get(table.table_id) or (old.table_by_id(table.table_id), 0)
                if copy_id or first is None or (first.rows_id != table.rows_id and not is_rewritten(first, table)):
                    async for previous, value in differences(table, copy_id, partial(self._services.begin, read_ts=ts)):
                        changes.add(row_change(ts, table.table_id, previous, value, part))
                elif first.rows_id == table.rows_id and table.table_id not in ended and not is_filled(first, table):
                    stored.append(table)
            await self._read_rows(changes, _spans_of(stored), ts, part)
            await self._read_truncated(changes, relations.sources.values(), last, ts, part)
            if emptied := {table_id: each.shown.table_id for table_id, each in relations.sources.items() if _is_emptied(each, last)}:
                changes.add(change_of(ts, Kind.TRUNCATE, part=part))
            parts.append(Tables(relations, list(emptied), any(_has_restarted(each, last, catalog) for each in emptied.values())))
            if cut is not None:
                ended[cut.table_id] = (catalog.table_by_id(cut.table_id), cut.copy_id if cut.is_followed else 0)
            last = catalog
        return parts

    async def _read_truncated(self, changes: SortedChanges, sources: Iterable[Source], last: Catalog, ts: Timestamp, part: int) -> None:
        """Add the deletes that stand for the TRUNCATE of partitions.  A Truncate message could only name their root."""
        for source in sources:
            if source.deletes_truncated and (was := _before_truncation(source, last)) is not None and not _is_emptied(source, last):
                async for _, value in index_rows(was, partial(self._services.begin, read_ts=ts), was.rows_id):
                    changes.add(row_change(ts, was.table_id, value, None, part))

    def _at_cut(self, cut: Cut, last: Catalog, database: str) -> tuple[Catalog, "_Relations"]:
        """Return the catalogue at a cut, with its table and those that have changed since the last one."""
        news, forms = decoded_rows(cut.rows), copy(self._forms)
        catalog, relations = last.changed({key: (None, new) for key, new in news.items()}), _Relations(forms)
        tables = map(catalog.table_by_id, sorted({cut.table_id, *[number for kind, number in news if kind == "table"]}))
        own = [each for each in tables if each is not None and each.database_id == self._database_id]
        forms.use(catalog, database)
        relations.use(sources_of(self._publications(catalog), catalog, own))
        return catalog, relations

    async def _read_rows(self, changes: SortedChanges, spans: Sequence[Span], until: Timestamp, part: int = 0) -> None:
        prefix, table_id = b"\xff", 0
        if not spans:
            return
        async with (
            self._changes(spans, self._resolved, until, with_base=True) as batches,
            aclosing(stored_changes(batches, self._resolved)) as stored,
        ):
            async for found in stored:
                for key, value, previous, ts in found:
                    if not key.startswith(prefix):
                        _, table_id, _, length = decode_index_prefix(key)
                        prefix = key[:length]
                    changes.add(row_change(ts, table_id, previous, value, part))
                await turn(is_urgent=True)

    async def _read_origins(self, changes: SortedChanges, until: Timestamp) -> None:
        """Mark the transactions in which a subscription has stored its position."""
        async with self._changes([ORIGINS], self._resolved, until) as batches:
            async for batch in batches:
                for key, ts, value in zip(*batch):
                    if value is not None:
                        changes.add(change_of(ts, Kind.ORIGIN, 0, key, value))

    def _changes(
        self, spans: Sequence[Span], since: Timestamp, until: Timestamp, *, with_base: bool = False
    ) -> "aclosing[AsyncIterator[VersionBatch]]":  # type: ignore[type-var]
        whole, within = Span(spans[0].start, spans[-1].end), spans if len(spans) > 1 else ()
        return aclosing(self._services.begin().changes(whole, since, until, with_base=with_base, within=within))  # type: ignore[type-var]


class _Relations(dict[int, Relation]):
    """The published tables by id.  Each is compiled when its first row comes."""

    def __init__(self, forms: ValueForms) -> None:
        self._forms = forms
        self.sources: dict[int, Source] = {}
        self.spans: list[Span] = []

    def use(self, sources: dict[int, Source]) -> None:
        if sources is not self.sources:
            for table_id in [table_id for table_id, relation in self.items() if sources.get(table_id) != relation.source]:
                del self[table_id]
            self.sources, self.spans = sources, _spans_of([each.table for each in sources.values()])

    def __missing__(self, table_id: int) -> Relation:
        relation = self[table_id] = Relation(self.sources[table_id], self._forms)
        return relation


def _spans_of(tables: Iterable[TableDescriptor]) -> list[Span]:
    return sorted([prefix_span(index_prefix(each.database_id, each.table_id, each.primary.index_id)) for each in tables])


def _before_truncation(source: Source, old: Catalog) -> TableDescriptor | None:
    """Return a table as an older catalogue has it, if a published TRUNCATE has emptied it since."""
    table, was = source.table, old.table_by_id(source.table.table_id)
    return None if was is None or was.rows_id == table.rows_id or is_rewritten(was, table) or "truncate" not in source.filters else was


def _is_emptied(source: Source, old: Catalog) -> bool:
    """Tell whether a published TRUNCATE has emptied a table, and has also named the table as which it is shown."""
    if _before_truncation(source, old) is None:
        return False
    key, root = source.shown.partition_key, old.table_by_id(source.shown.table_id)
    return key is None or key.truncations > (0 if root is None or root.partition_key is None else root.partition_key.truncations)


def _has_restarted(table_id: int, old: Catalog, new: Catalog) -> bool:
    """Tell whether a sequence of a table has started again."""
    generations = {each.sequence_id: each.generation for each in old.owned_sequences(table_id)}
    return any(generations.get(each.sequence_id, each.generation) != each.generation for each in new.owned_sequences(table_id))


def is_filled(old: TableDescriptor, new: TableDescriptor) -> bool:
    """Tell whether a commit has filled columns of a small table in place.  Such a commit has no other writes."""
    ids = {column.column_id for column in old.columns}
    return any(column.was_filled and column.column_id not in ids for column in new.columns)


async def differences(table: TableDescriptor, copy_id: int, reader: Reader) -> AsyncIterator[tuple[bytes | None, bytes | None]]:
    """Yield the old and the new value of each row in which a table differs from a copy, or from none if that is 0.  Raises PortError.

        CREATE TABLE, RESTORE, TRUNCATE     all rows are new, also those that a load has written before the commit
        ALTER TABLE that rewrites           only the differences from the copy that it has left (`dsdb.sql.catalog.published_cuts`)

    So a schema change itself sends no row, as in PostgreSQL: the subscriber converts and fills its own.
    """
    rows, decode = partial(index_rows, table, reader), rows_of(table).decode
    async with aclosing(rows(copy_id)) as olds, aclosing(rows(table.rows_id)) as news:
        old, new = await anext(olds, None), await anext(news, None)
        while heads := [each[0] for each in (old, new) if each is not None]:
            before = after = None
            if old is not None and old[0] == min(heads):
                before, old = old[1], await anext(olds, None)
            if new is not None and new[0] == min(heads):
                after, new = new[1], await anext(news, None)
            # Equal rows may have different layouts.  Texts tell 1.0 from 1.00, and are equal for NaN.
            if before != after and (before is None or after is None or repr(decode(before)) != repr(decode(after))):
                yield before, after


async def index_rows(table: TableDescriptor, reader: Reader, index_id: int) -> AsyncGenerator[tuple[bytes, bytes]]:
    """Yield the keys and values of a primary index that a table has or has had; none for the id 0.  Raises PortError."""
    if index_id:
        async for page in stored_pages(index_prefix(table.database_id, table.table_id, index_id), reader):
            for row in page:
                yield row
