"""Finds the changes of a table whose rows a transaction has put into a new primary index.

    CREATE TABLE, RESTORE, TRUNCATE     all rows are new, also those that a load has written before the commit
    ALTER TABLE that rewrites           rows are compared by the texts of their published values, because their keys may differ

So a rewrite that keeps the texts, such as from INT to BIGINT, sends nothing.  A converted value, or a change that the same transaction
has made, arrives as a delete and an insert.  The values of an added column arrive as updates.
"""

import hashlib
from collections.abc import AsyncIterator, Callable, Sequence
from itertools import groupby
from operator import itemgetter
from pathlib import Path

import trio

from dsdb.protocol.postgres.values import encoder
from dsdb.publishing.relations import Relation
from dsdb.publishing.sorted_changes import Kind, SortedChanges, change_of
from dsdb.publishing.sources import Source
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.row_layouts import known_layouts
from dsdb.sql.errors import ObjectNotInStateError
from dsdb.sql.execute.context.services import TransactionStart
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.builtin.pg_lsn import lsn_text
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import Timestamp, before

PAGE_ROWS_MAX = 1_024
PAGE_BYTES = 4 << 20
"""Rows that are read at once."""
_OLD, _NEW = 0, 1


def is_rewritten(old: TableDescriptor, new: TableDescriptor) -> bool:
    """Tell a rewrite from TRUNCATE, if the primary indexes differ: only a rewrite forgets the layouts of the old rows."""
    return all(layout.layout_id != old.layout_id for layout in known_layouts(new))


def is_silent_fill(old: TableDescriptor, new: Source) -> bool:
    """Tell whether a commit has only filled columns of a small table in place, and must send nothing, like a job on a large one.

    Its old rows have NULL in these columns, so they cannot identify the subscriber's.  And the subscriber converts values by itself.
    """
    ids, names = {column.column_id for column in old.columns}, {column.name for column in old.columns}
    filled = {column.name for column in new.table.columns if column.was_filled and column.column_id not in ids}
    return bool(filled) and (new.is_whole or bool(filled & names))


async def add_all_rows(changes: SortedChanges, table: TableDescriptor, ts: Timestamp, begin: TransactionStart) -> None:
    """Add the rows that a table has at a timestamp as inserts.  Raises PortError."""
    async for values in _pages(table, ts, begin):
        for value in values:
            changes.add(change_of(ts, Kind.INSERT, table.table_id, None, value))


async def add_differences(
    changes: SortedChanges, old: Relation, new: Relation, ts: Timestamp, begin: TransactionStart, directory: Path
) -> None:
    """Add the changes that lead from the rows of a table before a timestamp to those at it.  Raises PortError, SqlErrors."""
    table = new.source.table
    known = {old.source.table.columns[at].column_id: at for at in old.positions}
    common = [at for at in new.positions if table.columns[at].column_id in known]
    added = [at for at in new.positions if at not in common]
    can_update = not new.is_whole and set(new.key_positions) <= set(common)
    with SortedChanges(directory) as rows:
        sides = ((_OLD, old, [known[table.columns[at].column_id] for at in common], before(ts)), (_NEW, new, common, ts))
        for side, relation, positions, moment in sides:
            digest = _digester(relation, positions)
            async for values in _pages(relation.source.table, moment, begin):
                for value in values:
                    rows.add((*digest(value), side, 0, value, None))
        for number, (_, equals) in enumerate(groupby(rows, itemgetter(0, 1))):
            olds: list[bytes | None] = []
            for _, _, side, _, stored, _ in equals:
                if side == _OLD:
                    olds.append(stored)
                    continue
                is_filled = bool(olds and added) and any(new.decode(stored or b"")[at] is not None for at in added)
                if not olds or (is_filled and not can_update):
                    changes.add(change_of(ts, Kind.INSERT, table.table_id, None, stored))
                    continue
                olds.pop()
                if is_filled:
                    changes.add(change_of(ts, Kind.UPDATE, table.table_id, stored, stored))
            for stored in olds:
                _check_publishes_all(new, ts)
                changes.add(change_of(ts, Kind.REPLACED, table.table_id, stored))
            if number % PAGE_ROWS_MAX == 0:
                await trio.lowlevel.checkpoint()


def _digester(relation: Relation, positions: Sequence[int]) -> Callable[[bytes], tuple[int, int]]:
    """Return the function from a stored row to 128 bits of a hash of the texts of some columns."""
    encoders = [(at, encoder(relation.source.table.columns[at].type, DEFAULT_FORMATS, is_binary=False)) for at in positions]

    def digest(stored: bytes) -> tuple[int, int]:
        row = relation.decode(stored)
        # No text has a NUL, or the byte ff.
        found = hashlib.blake2b(b"\0".join([b"\xff" if row[at] is None else encode(row[at]) for at, encode in encoders])).digest()
        return int.from_bytes(found[:8]), int.from_bytes(found[8:16])

    return digest


def _check_publishes_all(relation: Relation, ts: Timestamp) -> None:
    """Check that a delete and an insert can stand for any change of a row.  Raises ObjectNotInStateError."""
    if not {"insert", "update", "delete"} <= relation.source.filters.keys():
        raise ObjectNotInStateError(
            f'ALTER TABLE has changed rows of table "{relation.source.table.name}" that its publication cannot send',
            detail="They would be sent as deletes and inserts, but it does not publish all of insert, update and delete.",
            hint=f"Make the same change at the subscriber, and skip the transaction: pg_replication_slot_advance to {lsn_text(ts + 1)}.",
        )


async def _pages(table: TableDescriptor, ts: Timestamp, begin: TransactionStart) -> AsyncIterator[list[bytes]]:
    span, limit = rows_of(table).span, 16
    while rows := await begin(read_ts=ts).scan(span, limit=limit):
        values = [value for _, value in rows]
        yield values
        if len(rows) < limit:
            return
        span, limit = Span(key_after(rows[-1][0]), span.end), max(min(PAGE_ROWS_MAX, PAGE_BYTES // max(map(len, values))), 1)
        await trio.lowlevel.checkpoint()
