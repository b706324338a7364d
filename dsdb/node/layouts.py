"""Gives folding the row layouts of an index, from this node's copy of the catalogue.

Invariants:
- A table never reuses a layout id for other columns, so an old copy of the catalogue is still right.  Only a table that it lacks makes
  the node fetch the newest catalogue, at most once per RENEW_PAUSE_S.
"""

import logging
from collections.abc import Mapping

from dsdb.env import Clock
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.catalog.row_layouts import known_layouts
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.table.index_table import index_table
from dsdb.storage.encoding.row_codec import RowLayout

log = logging.getLogger("dsdb.node")

RENEW_PAUSE_S = 30.0
"""Time between two fetches of the newest catalogue.  The rows of a dropped table stay unknown until they are removed."""


class CatalogLayouts:
    """Implements `LayoutSource` of `dsdb.store.maintenance.folding`."""

    def __init__(self, leases: CatalogLeases, clock: Clock) -> None:
        self._leases = leases
        self._clock = clock
        self._renewed_at = -RENEW_PAUSE_S

    async def layouts_of(self, database_id: int, table_id: int, index_id: int) -> Mapping[int, RowLayout]:
        """Return the layouts of an index's rows by id, none if the index is unknown."""
        found = _find(self._leases.newest, database_id, table_id, index_id)
        now = self._clock.now()
        if not found and now - self._renewed_at >= RENEW_PAUSE_S:
            self._renewed_at = now
            try:
                await self._leases.renew()
            except (SqlError, PortError) as error:
                log.info("the newest catalogue was not fetched for folding: %s", error)
            found = _find(self._leases.newest, database_id, table_id, index_id)
        return found


def _find(catalog: Catalog | None, database_id: int, table_id: int, index_id: int) -> Mapping[int, RowLayout]:
    table = None if catalog is None else catalog.table_by_id(table_id)
    index = None if table is None or table.database_id != database_id else table.index(index_id)
    if table is None or index is None:
        return {}
    stored = table if index is table.primary else index_table(table, index)
    return {layout.layout_id: layout for layout in known_layouts(stored)}
