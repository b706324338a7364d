"""A StatisticsSource over a local store, which reads all rows of a table."""

from collections.abc import Iterable, Sequence, Set

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.row_layouts import known_layouts
from dsdb.sql.statistics.gathering import Gathering
from dsdb.sql.statistics.table import TableStatistics
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.encoding.row_codec import decode_batches
from dsdb.storage.keys import system_key
from tests.sql.local_txn import LocalStore

NOW_US = 1_700_000_000_000_000


class UnwatchedGrowth:
    """A GrowthWatch that leaves statistics to ANALYZE."""

    awaited = ()

    def note_growth(self, table: TableDescriptor, rows: int) -> None:
        pass

    async def wait_surveyed(self, table_ids: Iterable[int]) -> None:
        pass


class LocalStatistics:
    """Keeps statistics in memory."""

    def __init__(self, store: LocalStore) -> None:
        self._store = store
        self.known: dict[int, TableStatistics] = {}
        self.changed: dict[int, int] = {}

    def of(self, table: TableDescriptor) -> TableStatistics | None:
        found = self.known.get(table.table_id)
        return found if found is not None and found.index_id == table.rows_id else None

    peek = of

    def note_changes(self, table_id: int, rows: int) -> None:
        self.changed[table_id] = self.changed.get(table_id, 0) + rows

    async def analyze(self, table: TableDescriptor, counted: Set[int]) -> bool:
        txn, rows = self._store.begin(), rows_of(table)
        if await txn.get([system_key("table", table.table_id)]) == [None]:
            return False
        gathering = Gathering(rows.layout.columns, frozenset(counted), 1)
        values = [value for _, value in txn.read_span(await txn.read_timestamp(), rows.span)]
        layouts = {layout.layout_id: layout for layout in known_layouts(table)}
        gathering.add(decode_batches(values, layouts, rows.layout.columns), 1.0)
        self.known[table.table_id] = gathering.statistics(table, NOW_US, self.known.get(table.table_id))
        self.on_change()
        return True

    async def stored(self) -> Sequence[TableStatistics]:
        return [found for _, found in sorted(self.known.items())]
