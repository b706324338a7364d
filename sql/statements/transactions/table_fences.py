"""Fences tables while a transaction rewrites all their rows, however long that takes.

    fence ▸ the transaction runs, the fence is extended ▸ COMMIT removes it with the old version of the table
                                                       └─ an error ▸ the fence is lifted

Queries go on until the COMMIT begins; other statements wait.  If this node dies, they go on after the fence's time limit.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import trio

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.leases import FENCE_MS, CatalogLeases
from dsdb.sql.errors import SqlError
from dsdb.sql.statements.transactions.block_catalog import newest_catalog

EXTEND_S = FENCE_MS / 1000 / 3
"""Time between two extensions of a fence."""
_OPEN_S = 5.0
"""How long a failed transaction tries to lift its fences."""


@asynccontextmanager
async def fencing_tables(tables: Sequence[TableDescriptor], owner: bytes, catalogs: CatalogLeases) -> AsyncIterator[None]:
    """Fence tables against the writes of all transactions except the owner's while the body runs.  They may have changed since.

    Raises what `CatalogLeases.fence` raises.
    """
    if not tables:
        yield
        return
    await catalogs.renew()
    catalog = await newest_catalog(catalogs)
    present = [found for table in tables if (found := catalog.table_by_id(table.table_id)) is not None]
    failed: SqlError | None = None
    try:
        await catalogs.fence(present, owner, admits_readers=True)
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
            await catalogs.lift_fences(owner)
        raise


async def _extend(tables: Sequence[TableDescriptor], owner: bytes, catalogs: CatalogLeases) -> None:
    while True:
        await trio.sleep(EXTEND_S)
        try:
            await catalogs.fence(tables, owner, admits_readers=True)
        except SqlError:
            continue  # COMMIT finds out whether others have used the tables meanwhile
