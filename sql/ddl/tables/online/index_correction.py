"""Makes an index equal to its table while statements maintain it: finds the entries that differ, and corrects them.

    rows that changed since the load began ─▶ the entries in which their versions differ ─▶ corrected, and then:

    rows of the table ─▶ their entries ─▶ count and hash ─┬─ equal: done
    stored entries ─────────────────────▶ count and hash ─┴─ else by buckets ─▶ entries of those that differ ─▶ corrected, and again

DuckDB computes the hashes where the rows lie.  Entries of an index with expressions or a WHERE clause, and of an inverted
one, are computed here.

Invariants:
- Only the comparison decides.  The changes may be incomplete, as when another node has loaded the index.
- Both sides are read at one timestamp, so concurrent writes cause no difference.
- A correction reads the rows again, in the transaction that changes the entries.
- The index was equal to its table at one moment, and all statements maintain it.  So it is equal from then on.
"""

from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from contextlib import aclosing, suppress
from functools import partial
from itertools import chain, groupby
from operator import itemgetter

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.writes.target_table import WriteTarget, bind_index
from dsdb.sql.ddl.tables.online.chunks import ChunkRunner, ChunkSize, write_chunk
from dsdb.sql.ddl.tables.online.index_backfill import read_entries
from dsdb.sql.ddl.tables.online.violations import error_of_old_row
from dsdb.sql.errors import DataCorruptedError, SqlError
from dsdb.sql.execute.writes.ordered_rows import Ordered
from dsdb.sql.plan.runs.stages import streamed
from dsdb.sql.ports.stages import LeafStage, SideTable
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.resources.memory_budget import RESERVED_PART, BufferSize
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.session.context.services import Services
from dsdb.sql.table.index_table import is_inverted
from dsdb.sql.table.table_rows import Row, TableRows
from dsdb.sql.table.violations import unique_violation
from dsdb.sql.table.writer import IndexEntries
from dsdb.storage.batch_sizes import PROBE_ROWS, BatchRows
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.columnar.format.packed_keys import PackedKeys
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_arrow import arrow_type
from dsdb.storage.timestamp import Timestamp

BUCKETS = 262_144
LISTED_BUCKETS_MAX = 65_536
LISTED_ROWS_MAX = 500_000
"""Buckets that are compared entry by entry in one round, and about the most entries in them."""
LISTED_BYTES_MAX = 64 << 20
"""Of the entries that one round keeps, unless a single bucket has more."""
CORRECTED_ROWS, CORRECTED_ROWS_MAX = 128, 4_096
CORRECTED_BYTES_MAX = 2 << 20
"""Entries that the first transaction corrects, and that later ones correct at most."""
CHANGED_VERSIONS_MAX = 20_000
"""Most versions of changed rows that are read.  Beyond that, comparing buckets is cheaper."""
REPEATS_MAX = 3
"""Rounds that may find the same differences as the one before."""
_HASHED = {Kind.INT: "CAST({} AS BIGINT)", **dict.fromkeys((Kind.DATE, Kind.TIME, Kind.TIMESTAMP, Kind.UUID), "{}")}
"""Other values are hashed as texts, because DuckDB's hash of them depends on their width, or ignores their spelling."""


async def correct_index(
    target: WriteTarget, index_id: int, binder: StatementBinder, services: Services, runner: ChunkRunner, since: Timestamp | None = None
) -> None:
    """Add missing entries, and remove and replace wrong ones.  Raises UniqueViolationError, PortError.

    since: a timestamp before the load of the index, if one is known.
    """
    index = target.table.index(index_id)
    assert index is not None, "an index of the table"
    correction = _Correction(bind_index(index, target, binder), target, services)
    if since is not None:
        await correction.correct(await correction.changed_entries(since), runner)
    repeats, last = 0, None
    while found := await correction.differences():
        repeats = repeats + 1 if found == last else 0
        if repeats > REPEATS_MAX:
            raise DataCorruptedError(f'could not create index "{index.name}", because it differs from its table')
        await correction.correct(found, runner)
        last = found


class _Correction:
    def __init__(self, entries: IndexEntries, target: WriteTarget, services: Services) -> None:
        self._entries = entries
        self._target = target
        self._services = services
        columns = entries.rows.layout.columns
        self._names = [f"c{at}" for at in range(len(columns))]
        self._schema = pa.schema([pa.field(name, arrow_type(column)) for name, column in zip(self._names, columns)])
        hashed = [_HASHED.get(column.kind, "CAST({} AS VARCHAR)").format(name) for name, column in zip(self._names, columns)]
        # DuckDB combines the hashes of columns by XOR.  Without the outer hash, two rows could swap values unnoticed.
        self._hashed = f"SELECT *, hash(hash({', '.join(hashed)})) AS h FROM input"
        self._size = BufferSize(LISTED_BYTES_MAX)
        """Of the entries of the present round."""

    # ---- Finding differences ----

    async def changed_entries(self, since: Timestamp) -> list[bytes]:
        """Return the values of entries that rows have got or lost after a timestamp.  Some may be left out."""
        txn, found, count = self._services.begin(), set[bytes](), 0
        changes = txn.changes(self._target.rows.span, since, await txn.read_timestamp(), with_base=True)
        # The old versions may be gone, and an expression may fail for a row that no longer exists.
        with suppress(SqlError):
            async with aclosing(changes) as batches:  # type: ignore[type-var]  # an async generator, always
                async for batch in batches:
                    if (count := count + len(batch.keys)) > CHANGED_VERSIONS_MAX:
                        break
                    for _, of_row in groupby(zip(*batch), itemgetter(0)):
                        _, timestamps, values = zip(*of_row)
                        made = await _each(self._stored_entries, values if timestamps[-1] == since else (*values, None))
                        found.update(differing := [value for _, value in set.union(*made) - set.intersection(*made)])
                        if self._fills_memory(sum(map(len, differing))):
                            return sorted(found)
        return sorted(found)

    def _stored_entries(self, value: bytes | None) -> set[tuple[bytes, bytes]]:
        """Return the keys and values of the entries of a stored row."""
        rows, made = self._entries.rows, () if value is None else self._entries.entries(self._target.rows.decode(value))
        return {(rows.key(entry), rows.value(entry)) for entry in made}

    async def differences(self) -> list[bytes]:
        """Return the values of entries that are only in the index or only in the table at the present; none if both are equal."""
        txn = self._services.begin(read_ts=await self._services.begin().read_timestamp())
        for buckets in (1, BUCKETS):
            counts, hashes = await self._sums(txn, buckets, is_stored=False)
            stored_counts, stored_hashes = await self._sums(txn, buckets, is_stored=True)
            if not len(differing := np.flatnonzero((counts != stored_counts) | (hashes != stored_hashes))):
                return []
        rows_max = LISTED_ROWS_MAX
        while len(differing):
            sizes = np.cumsum((counts + stored_counts)[differing])
            listed = min(max(1, int(np.searchsorted(sizes, rows_max))), LISTED_BUCKETS_MAX)
            found = await self._differences_in(txn, differing[:listed].tolist())
            if isinstance(found, int):
                rows_max = min(found, rows_max) * 3 // 4
            elif found:
                return found
            else:
                # Nodes of different releases may have different hash functions.
                differing = differing[listed:]
        return []

    async def _sums(self, txn: Transaction, buckets: int, *, is_stored: bool) -> tuple[npt.NDArray[np.int64], npt.NDArray[np.uint64]]:
        counts, hashes = np.zeros(buckets, np.int64), np.zeros(buckets, np.uint64)
        query = f"SELECT CAST(h % {buckets} AS BIGINT) AS part, count(*) AS n, bit_xor(h) AS x FROM ({self._hashed}) GROUP BY 1"
        async with aclosing(self._query(query, txn, is_stored=is_stored)) as batches:
            async for batch in batches:
                part, number, sums = (column.to_numpy(zero_copy_only=False) for column in batch.columns)
                counts[part] += number
                hashes[part] ^= sums
        return counts, hashes

    async def _differences_in(self, txn: Transaction, buckets: Sequence[int]) -> list[bytes] | int:
        """Return the entries that differ in some buckets; or, if memory runs out first, the number of entries that have filled it."""
        query = f"SELECT {', '.join(self._names)} FROM ({self._hashed}) WHERE CAST(h % {BUCKETS} AS BIGINT) IN (SELECT part FROM listed)"
        listed = pa.table({"part": pa.array(buckets, pa.int64())})
        wanted, stored = set[bytes](), set[bytes]()
        self._size.clear()
        for found in (wanted, stored):
            async with aclosing(self._query(query, txn, is_stored=found is stored, listed=listed)) as batches:
                async for batch in batches:
                    found.update(self._entries.rows.encode_batch(batch.cast(self._schema)))
                    if self._fills_memory(batch.nbytes) and len(buckets) > 1:
                        return len(wanted) + len(stored)
        return sorted(wanted ^ stored)

    def _fills_memory(self, size: int) -> bool:
        """Count more entries.  Each round reads the whole table, so it keeps a part of its memory even if the budget is used up."""
        return self._size.add(size) and self._size.size >= LISTED_BYTES_MAX // RESERVED_PART

    async def _query(
        self, query: str, txn: Transaction, *, is_stored: bool, listed: pa.Table | None = None
    ) -> AsyncGenerator[pa.RecordBatch]:
        """Run a query over portions of the stored entries, or of those that the rows should have.

        listed: a small table that the query also reads; None: it aggregates.
        """
        services, plain = self._services, self._entries.plain_positions
        rows: TableRows = self._entries.rows if is_stored else self._target.rows
        if is_stored or plain is not None:
            scan = rows.scan(range(len(self._names)) if is_stored or plain is None else plain, self._names)
            beside = () if listed is None else (SideTable("listed", streamed(listed)),)
            stage = LeafStage(scan=scan, sql=query, is_partial=listed is None, beside=beside)
            async with aclosing(services.runner.run(stage, txn)) as batches:  # type: ignore[type-var]  # an async generator, always
                async for batch in batches:
                    yield batch
            return
        tables: dict[str, pa.Table] = {} if listed is None else {"listed": listed}
        async with aclosing(read_entries(self._entries, self._target, rows.span, services, txn)) as made:
            async for entries in made:
                if entries.num_rows:
                    found = await services.duckdb.run(query, {"input": pa.table(entries.columns, self._names), **tables}, is_bounded=True)
                    for batch in found.to_batches():
                        yield batch

    # ---- Correcting ----

    async def correct(self, found: Sequence[bytes], runner: ChunkRunner) -> None:
        """Correct the keys of some entries, given by their values.  Raises UniqueViolationError."""
        rows_max = max(1, min(CORRECTED_ROWS_MAX, CORRECTED_BYTES_MAX // max(map(len, found), default=1)))
        size, begin = ChunkSize(CORRECTED_ROWS, rows_max), 0
        while begin < len(found):
            begin = await runner.run(partial(self.correct_chunk, found, begin, size, runner))
            size.note_commit()

    async def correct_chunk(self, found: Sequence[bytes], begin: int, size: ChunkSize, runner: ChunkRunner, txn: Transaction) -> int:
        """Correct the next differences, and return the place after them.  Raises UniqueViolationError."""
        rows = self._entries.rows
        some = await _each(rows.decode, found[begin : begin + size.begin_attempt()])
        if changes := await self._changes(some, txn):
            keys, values, actions = zip(*changes)
            ordered = Ordered(PackedKeys.of(keys), rows.decode_batch(values).columns, np.array(actions, np.uint8), True)
            await write_chunk(txn, rows, ordered, runner)
        return begin + len(some)

    async def _changes(self, some: Sequence[Row], txn: Transaction) -> list[tuple[bytes, bytes, RowAction]]:
        """Return the writes, by key, that correct the keys of some entries, and those of the rows that they belong to."""
        entries, rows = self._entries, self._entries.rows
        present = await self._present(set(await _each(entries.row_key, some)), txn)
        asked = set(await _each(rows.key, some))
        if is_inverted(entries.index):
            # A row may have thousands of entries, and each is right or wrong by itself.
            present = {row_key: [entry for entry in made if rows.key(entry) in asked] for row_key, made in present.items()}
        keys = sorted(asked.union(await _each(rows.key, list(chain(*present.values())))))
        stored = {key: value for key, value in zip(keys, await txn.get(keys)) if value is not None}
        owners = set(await _each(lambda value: entries.row_key(rows.decode(value)), list(stored.values())))
        present |= await self._present(owners - present.keys(), txn)
        wanted: dict[bytes, bytes] = {}
        for entry, key, value in await _each(lambda entry: (entry, rows.key(entry), rows.value(entry)), list(chain(*present.values()))):
            if key in wanted:
                raise error_of_old_row(unique_violation(rows, [entry[position] for position in rows.key_positions]))
            wanted[key] = value
        changed = [key for key in keys if wanted.get(key) != stored.get(key)]
        return [(key, wanted[key], RowAction.PUT) if key in wanted else (key, stored[key], RowAction.DELETE) for key in changed]

    async def _present(self, row_keys: Collection[bytes], txn: Transaction) -> dict[bytes, Sequence[Row]]:
        """Return the entries that some rows should have, by the keys of the rows."""
        keys, decode = sorted(row_keys), self._target.rows.decode
        made, sizes = list[Sequence[Row]](), BatchRows(PROBE_ROWS, len(keys))
        for part in sizes.of(len(keys)):
            values = await txn.get(keys[part])
            sizes.note(len(values), sum(map(len, filter(None, values))))
            made += await _each(lambda value: () if value is None else self._entries.entries(decode(value)), values)
        return dict(zip(keys, made))


async def _each[T, U](function: Callable[[T], U], items: Sequence[T]) -> list[U]:
    """Call a function with each item, and let other tasks run in between."""
    found: list[U] = []
    for part in slices(items, 1):
        found += map(function, part)
        await pause(part)
    return found
