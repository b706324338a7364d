"""Staged rows of an import in several parts, and its progress.

    03 "staged_import" job id ─▶ StagedImport            progress, written by the commit of each part
    10 database id, job id, 1 | row number               the staged rows, in a table that the catalogue does not list

Invariants:
- A part's rows and the progress are written by the same commit.
- Nobody writes rows of an import whose StagedImport has been deleted, because each part reads it.
- The job id comes from the catalogue's ids, so no table has it.
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.catalog.catalog import IndexGarbage
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexColumn, IndexDescriptor, TableDescriptor
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.types.sql_type import BIGINT
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import Timestamp

PREFIX = system_key("staged_import")
IMPORTS_MAX = 1_000
"""Most imports that are staged at a time."""
BYTES_MAX = 16 << 30
"""Most bytes of an import's rows.  One transaction copies them into the table, and has this limit (`dsdb.txn.limits`)."""
INDEX_ID = 1
NUMBER = "#"
"""Name of the column that numbers the rows.  A table's column may have the same name, so it is found by its id."""


class StagedImport(msgspec.Struct, frozen=True, array_like=True):
    """Progress of an import in several parts.

    name: of its table; source: the client's name for the data; rows: number received; touched: timestamp of the last part; is_done: the
    rows are in the table, but the client may not know it yet; size_bytes: of the staged rows.
    """

    job_id: int
    database_id: int
    table_id: int
    name: str
    source: str
    began_us: int
    rows: int
    touched: Timestamp
    is_done: bool = False
    size_bytes: int = 0
    is_unchecked: bool = False
    """Whether staged rows lack their generated values and checks, which must follow the table's triggers.  Older nodes read it."""

    @property
    def key(self) -> bytes:
        """Key of the progress."""
        return system_key("staged_import", self.job_id)


_ENCODE = msgspec.msgpack.Encoder().encode
_DECODE = msgspec.msgpack.Decoder(StagedImport).decode


async def staged_imports(txn: Transaction) -> list[StagedImport]:
    """Return all imports, the oldest first."""
    return [_DECODE(value) for _, value in await txn.scan(prefix_span(PREFIX), limit=IMPORTS_MAX)]


async def staged_import(txn: Transaction, job_id: int) -> StagedImport | None:
    """Return an import; None if it does not exist."""
    [value] = await txn.get([system_key("staged_import", job_id)])
    return None if value is None else _DECODE(value)


def put_import(txn: Transaction, found: StagedImport) -> None:
    """Write an import's progress."""
    txn.put(found.key, _ENCODE(found))


def discard_rows(txn: Transaction, found: StagedImport) -> None:
    """Record the staged rows as garbage, which nobody reads after this commit."""
    garbage = IndexGarbage(found.database_id, found.job_id, INDEX_ID)
    txn.put(system_key("garbage", garbage.database_id, garbage.table_id, garbage.index_id), _ENCODE(garbage))


def delete_import(txn: Transaction, found: StagedImport) -> None:
    """Delete an import's progress, and its staged rows unless it is done."""
    txn.delete(found.key)
    if not found.is_done:
        discard_rows(txn, found)


def staged_table(table: TableDescriptor, job_id: int) -> TableDescriptor:
    """Return a descriptor for the staged rows of a table: its columns, with the row number as primary key."""
    number = ColumnDescriptor(column_id=table.next_column_id, name=NUMBER, type=BIGINT, nullable=False, hidden=True)
    columns: Sequence[ColumnDescriptor] = (*table.columns, number)
    return msgspec.structs.replace(
        table,
        table_id=job_id,
        columns=tuple(columns),
        checks=(),
        indexes=(),
        foreign_keys=(),
        primary=IndexDescriptor(index_id=INDEX_ID, name=NUMBER, columns=(IndexColumn(number.column_id),)),
    )
