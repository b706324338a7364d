"""Compares indexes with their tables, entry by entry.

    rows of the table ─▶ their entries ─┐
                                        ├─▶ number and sum of hashes, in each bucket ─▶ buckets that differ ─▶ their entries, by key
    stored entries ─────────────────────┘

In tests, after anything that changes rows:  `assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []`

Invariants:
- Both sides are read at one timestamp, so concurrent writes cause no difference.
- Keys and values are compared as stored.  Memory does not grow with the table.
- The comparison takes at most about half of the time of the event loops, in steps of milliseconds, because it runs on live clusters.
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from typing import NamedTuple, TypeAlias

import numpy as np
import numpy.typing as npt

from dsdb.scheduler import turn
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.writes.target_table import WriteTarget, bind_index
from dsdb.sql.catalog.descriptors import IndexState
from dsdb.sql.ddl.tables.online.index_backfill import read_entries
from dsdb.sql.history.table_changes import stored_pages
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.session.context.services import Services
from dsdb.sql.table.table_rows import TableRows
from dsdb.sql.table.writer import IndexEntries
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.text_format import format_text
from dsdb.storage.encoding.row_codec import codec_for

PAGE_ROWS = 1_024
"""Entries that are read or computed in one step: some milliseconds of work."""
BUCKETS = 4_096
BUCKETS_LISTED_MAX = 16
"""Buckets whose entries are compared one by one."""
DIFFERENCES_MAX = 10
"""Differences that are named for one index."""
_Entry: TypeAlias = tuple[bytes, bytes]
"""Key and value of an index entry."""
_Page: TypeAlias = tuple[Sequence[bytes], Sequence[bytes]]
"""Keys of some entries, and their values."""
_Numbers: TypeAlias = npt.NDArray[np.uint64]


class Difference(NamedTuple):
    """An entry that is missing, surplus or wrong in an index.  problem: a sentence about it."""

    key: bytes
    problem: str


async def compare_indexes(target: WriteTarget, binder: StatementBinder, services: Services, txn: Transaction) -> list[Difference]:
    """Compare all indexes of a table that queries may use.  Return the first differences of each, by key.  Raises PortError.

    txn: reads rows and entries.
    """
    found: list[Difference] = []
    for index in target.table.indexes:
        if index.state is IndexState.PUBLIC:
            found += await _Comparison(bind_index(index, target, binder), target, services, txn).differences()
    return found


class _Comparison:
    """Compares one index with its table."""

    def __init__(self, entries: IndexEntries, target: WriteTarget, services: Services, txn: Transaction) -> None:
        self._entries = entries
        self._target = target
        self._services = services
        self._txn = txn

    async def differences(self) -> list[Difference]:
        """Return the first differences, by key."""
        wanted, found = await _sums(self._computed()), await _sums(self._stored())
        buckets = np.flatnonzero((wanted != found).any(axis=0))[:BUCKETS_LISTED_MAX]
        if not len(buckets):
            return []
        chosen = frozenset(buckets.tolist())
        return _differences(self._entries.rows, await _listed(self._computed(), chosen), await _listed(self._stored(), chosen))

    async def _computed(self) -> AsyncGenerator[_Page]:
        """Yield the entries that the rows should have."""
        rows = self._entries.rows
        async with aclosing(read_entries(self._entries, self._target, self._target.rows.span, self._services, self._txn)) as batches:
            async for batch in batches:
                for begin in range(0, batch.num_rows, PAGE_ROWS):
                    some = batch.slice(begin, PAGE_ROWS)
                    page = list(rows.keys(some.columns)), rows.encode_batch(some)
                    yield page
                    await turn()

    async def _stored(self) -> AsyncGenerator[_Page]:
        """Yield the entries of the index."""
        rows = self._entries.rows
        has_rows = any((column.type.element or column.type).is_row for column in rows.table.columns)
        async with aclosing(stored_pages(rows.prefix, lambda: self._txn)) as pages:
            async for page in pages:
                # A composite value is shorter if it was stored before its type got more fields.
                values = [codec_for(rows.layout).encode(rows.decode(value)) if has_rows else value for _, value in page]
                yield [rows.prefix + key for key, _ in page], values


async def _sums(pages: AsyncGenerator[_Page]) -> _Numbers:
    """Return the number of entries in each bucket, and the sum of their hashes."""
    sums = np.zeros((2, BUCKETS), np.uint64)
    async with aclosing(pages):
        async for keys, values in pages:
            buckets = _buckets(keys)
            np.add.at(sums[0], buckets, np.uint64(1))
            np.add.at(sums[1], buckets, np.fromiter(map(hash, zip(keys, values)), np.int64, len(keys)).view(np.uint64))
    return sums


async def _listed(pages: AsyncGenerator[_Page], chosen: frozenset[int]) -> list[_Entry]:
    """Return the entries in some buckets."""
    found: list[_Entry] = []
    async with aclosing(pages):
        async for keys, values in pages:
            found += [(key, value) for bucket, key, value in zip(_buckets(keys).tolist(), keys, values) if bucket in chosen]
    return found


def _buckets(keys: Sequence[bytes]) -> _Numbers:
    return np.fromiter(map(hash, keys), np.int64, len(keys)).view(np.uint64) % BUCKETS


def _differences(rows: TableRows, wanted: list[_Entry], stored: list[_Entry]) -> list[Difference]:
    table, name = rows.table, f"index {quoted_name(rows.table.primary.name)} of table {quoted_name(rows.table.name)}"
    computed, present = dict(wanted), dict(stored)

    def spelled(value: bytes) -> str:
        shown = [(column, datum) for column, datum in zip(table.columns, rows.decode(value)) if not column.hidden]
        values = ["null" if datum is None else format_text(datum, column.type) for column, datum in shown]
        return f"({', '.join(column.name for column, _ in shown)})=({', '.join(values)})"

    found = [Difference(key, f"{name} lacks the entry {spelled(value)}") for key, value in wanted if key not in present]
    found += [Difference(key, f"{name} has the entry {spelled(value)}, and no row has it") for key, value in stored if key not in computed]
    if len(wanted) > len(computed):
        found.append(Difference(b"", f"{name} is unique, and several rows have the same key"))
    found += [
        Difference(key, f"{name} has the entry {spelled(present[key])}, and its row has {spelled(value)}")
        for key, value in computed.items()
        if present.get(key, value) != value
    ]
    return sorted(found)[:DIFFERENCES_MAX]
