"""Bars tables while a transaction rewrites all their rows, however long that takes.

    barrier ▸ the transaction runs, the barrier is extended ▸ COMMIT removes it with the old version of the table
                                                       └─ an error ▸ the barrier is lifted

Queries go on until the COMMIT begins; other statements wait.  If this node dies, they go on when its lease has run out.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import trio

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.leases import BARRIER_MS, CatalogLeases
from dsdb.sql.errors import SqlError
from dsdb.sql.statements.transactions.block_catalog import newest_catalog

EXTEND_S = BARRIER_MS / 1000 / 3
"""Time between two extensions of a barrier."""
_OPEN_S = 5.0
"""How long a failed transaction tries to lift its barriers."""


@asynccontextmanager
async def barring_tables(tables: Sequence[TableDescriptor], owner: bytes, catalogs: CatalogLeases) -> AsyncIterator[None]:
    """Bar tables against the writes of all transactions except the owner's while the body runs.  They may have changed since.

    Raises what `CatalogLeases.raise_barriers` raises.
    """
    if not tables:
        yield
        return
    await catalogs.renew()
    catalog = await newest_catalog(catalogs)
    present = [found for table in tables if (found := catalog.table_by_id(table.table_id)) is not None]
    failed: SqlError | None = None
    try:
        await catalogs.raise_barriers(present, owner, admits_readers=True)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_extend, present, owner, catalogs)
            try:
                yield
            except SqlError as error:
                # Raise it outside the nursery, which would wrap it in an ExceptionGroup.
                failed = error
            nursery.cancel_scope.cancel()
        if failed is not None:
            raise failed
    except BaseException:
        with trio.CancelScope(shield=True), trio.move_on_after(_OPEN_S):
            await catalogs.lift_barriers(owner)
        raise
    finally:
        catalogs.abandon_barriers(owner)


async def _extend(tables: Sequence[TableDescriptor], owner: bytes, catalogs: CatalogLeases) -> None:
    while True:
        await trio.sleep(EXTEND_S)
        try:
            await catalogs.raise_barriers(tables, owner, admits_readers=True)
        except SqlError:
            continue  # COMMIT finds out whether others have used the tables meanwhile
