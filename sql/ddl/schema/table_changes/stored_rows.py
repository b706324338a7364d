"""Reads some columns of all rows of a table, for the work of a schema change.

Invariants:
- Online, each range is read in a transaction of its own, so no old version is needed for long.  A row that no statement changes meanwhile
  is read once.
"""

from collections.abc import AsyncGenerator, Collection, Iterable, Iterator
from contextlib import aclosing

import pyarrow as pa

from dsdb.sql.bind.definitions.used_columns import columns_in
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ddl.schema.table_changes.work_parts import WorkParts
from dsdb.sql.ports.transactions import LeafStage, Transaction
from dsdb.sql.session.context.services import Services
from dsdb.sql.table.column_changes import datum_rows
from dsdb.sql.table.table_rows import Row, TableRows
from dsdb.storage.encoding.row_arrow import arrow_type
from dsdb.storage.keys import Span

SLICE_ROWS = 1_024
"""Rows for which an expression is computed between two checkpoints: some milliseconds of work."""


def positions_in(table: TableDescriptor, expressions: Iterable[str]) -> list[int]:
    """Return the positions of the columns that stored expressions read; all if one reads the whole row."""
    names = {name for text in expressions for name in columns_in(text)}
    reads_row = not names <= {column.name for column in table.columns}
    return [at for at, column in enumerate(table.columns) if reads_row or column.name in names]


async def ranges_of(rows: TableRows, services: Services, parts: WorkParts) -> AsyncGenerator[tuple[Span, Transaction], None]:
    """Yield the table's span in each range, and the transaction that is to read it."""
    for info in await services.cluster.ranges(rows.span):
        yield Span(max(info.start_key, rows.span.start), min(info.end_key, rows.span.end)), parts.reader()


async def read_span(
    rows: TableRows, positions: Collection[int], span: Span, services: Services, txn: Transaction, *, ordered: bool = False
) -> AsyncGenerator[pa.RecordBatch, None]:
    """Yield the rows of a span with all columns of the table.  Columns at other positions than the given ones may be NULL."""
    read = sorted(set(positions)) or [0]
    scan = rows.scan(read, [f"c{at}" for at in read], spans=(span,))
    columns = {f"c{at}": arrow_type(column) for at, column in enumerate(rows.layout.columns)}
    stage, pace = LeafStage(scan=scan, ordered=ordered), services.pacer.pace()
    async with aclosing(services.runner.run(stage, txn)) as batches:  # type: ignore[type-var]  # an async generator, always
        while True:
            async with pace.step():
                batch = await anext(batches, None)
            if batch is None:
                return
            found = dict(zip(scan.names, batch.columns))
            yield pa.record_batch({name: found[name] if name in found else pa.nulls(len(batch), type_) for name, type_ in columns.items()})


async def read_rows(
    rows: TableRows, positions: Collection[int], services: Services, parts: WorkParts
) -> AsyncGenerator[pa.RecordBatch, None]:
    """Yield what `read_span` yields, for the whole table."""
    async with aclosing(ranges_of(rows, services, parts)) as ranges:
        async for span, txn in ranges:
            async with aclosing(read_span(rows, positions, span, services, txn)) as batches:
                async for batch in batches:
                    parts.note(batch.num_rows)
                    yield batch


def sliced_rows(rows: TableRows, batch: pa.RecordBatch, positions: Collection[int]) -> Iterator[list[Row]]:
    """Yield the rows of a batch as datums, some at a time.  Columns at other positions than the given ones are NULL."""
    for begin in range(0, batch.num_rows, SLICE_ROWS):
        yield list(datum_rows(rows.layout.columns, batch.slice(begin, SLICE_ROWS), positions))
