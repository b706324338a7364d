"""What queries and writes need from `dsdb.sql.pg_catalog`, which stands above them because it shows the objects of `dsdb.sql.ddl`.

Not here: the functions that read the catalogue (`dsdb.sql.functions.sessions.catalog_functions.CatalogReader`).
"""

from collections.abc import Collection, Sequence
from typing import Protocol

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum


class VirtualTableRows(Protocol):
    """The rows of one table of pg_catalog, information_schema or system."""

    rows_seen: int
    """Counts the rows that the statement has read, but not again for each repeated scan or lookup."""

    async def all(self, wanted: Collection[int]) -> Sequence[Row]:
        """Return all rows.  wanted: the positions of the columns that the caller uses.  Raises PortError."""

    async def find(self, pairs: Sequence[tuple[int, Datum]], wanted: Collection[int], *, is_repeated: bool) -> Sequence[Row]:
        """Return the rows that have one of some distinct values, each given with the position of its column.

        is_repeated: other lookups will follow.  Raises PortError.
        """


class PgCatalog(Protocol):
    """The virtual tables and the names of objects, as one run of a statement sees them."""

    def table(self, table: TableDescriptor) -> VirtualTableRows:
        """Return a virtual table.  Repeated calls return the same rows."""

    async def rows(self, table: TableDescriptor, positions: Sequence[int]) -> Sequence[Row]:
        """Return some columns of all rows of a virtual table.  Raises PortError."""

    def object_id(self, kind: str, text: str) -> int:
        """Return the oid of a named object.  kind: the type, such as regclass.  Raises SqlErrors for unknown names."""
