"""Interface for reading statistics, and for collecting them on request."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set
from typing import Protocol

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.statistics.table import TableStatistics


class GrowthWatch(Protocol):
    """Has new statistics collected for tables that have grown, soon enough for the next query."""

    @property
    def awaited(self) -> Collection[int]:
        """Ids of the tables whose statistics would mislead a planner, because the tables have just been loaded."""

    def note_growth(self, table: TableDescriptor, rows: int) -> None:
        """Count the rows that a commit has added to a table; negative if it has deleted more."""

    async def wait_surveyed(self, table_ids: Iterable[int]) -> None:
        """Wait until none of some tables is `awaited`, which takes two seconds at most."""


class StatisticsSource(Protocol):
    """The statistics of all tables, as a gateway knows them."""

    on_change: Callable[[], None]
    """Is called when a table gets other statistics."""

    def of(self, table: TableDescriptor) -> TableStatistics | None:
        """Return a table's statistics from memory; None if there are none, or they are not loaded yet."""

    def peek(self, table: TableDescriptor) -> TableStatistics | None:
        """Do the same for a caller that is no planner.  It causes neither a survey nor the reading of a sample."""

    def note_changes(self, table_id: int, rows: int) -> None:
        """Count changed rows of a table.  After many changes its statistics are collected again."""

    async def analyze(self, table: TableDescriptor, counted: Set[int]) -> bool:
        """Collect a table's statistics now, and publish them to all gateways.

        Return False if the table is not committed.  counted: ids of the columns whose distinct values are counted.  Raises PortError.
        """

    async def copy(self, ids: Mapping[int, int], past: Transaction) -> None:
        """Give new tables the statistics that others had at some time.  ids: the new ones by the old ones.  Raises PortError."""

    async def stored(self) -> Sequence[TableStatistics]:
        """Return the stored statistics of all tables without their samples, ordered by table id.  Raises PortError."""
