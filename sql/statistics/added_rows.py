"""Counts the rows that a session adds to tables, until a commit makes them visible to a survey."""

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.statistics.source import GrowthWatch


class AddedRows:
    """One for each session.  Rows that were rolled back count with the next commit, which at worst causes a needless survey."""

    def __init__(self) -> None:
        self._tables: dict[int, tuple[TableDescriptor, int]] = {}
        """By table id: its latest descriptor, and its inserted less its deleted rows."""

    def add(self, table: TableDescriptor, rows: int) -> None:
        """Count rows.  Those from before a TRUNCATE no longer count."""
        before = self._tables.get(table.table_id)
        self._tables[table.table_id] = table, rows + (before[1] if before is not None and before[0].rows_id == table.rows_id else 0)

    def report(self, watch: GrowthWatch) -> None:
        """Hand the counts over after a commit."""
        while self._tables:
            watch.note_growth(*self._tables.popitem()[1])
