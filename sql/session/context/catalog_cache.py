"""The node's cache for the rows of pg_catalog and information_schema (`dsdb.sql.pg_catalog.row_cache`)."""

from typing import Any

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.resources.sized_cache import SizedCache

PARTS_MAX = 500_000
BYTES_MAX = 256 << 20


class CatalogCache(SizedCache[Any]):
    """A cache whose keys are tuples, with the id of a database in the second place."""

    def __init__(self, *, bytes_max: int = BYTES_MAX, entries_max: int = PARTS_MAX) -> None:
        super().__init__(bytes_max=bytes_max, entries_max=entries_max)
        self._databases: set[int] = set()
        """Ids of the databases that may have entries."""

    def note_database(self, database_id: int, catalog: Catalog) -> None:
        """Prepare for an entry of a database.  Before its first one, forget the databases that the catalogue no longer has.

        Otherwise tests that each create and drop a database would fill the cache.
        """
        if database_id in self._databases:
            return
        present = {database.database_id for database in (*catalog.databases(), catalog.implicit_database) if database is not None}
        if dropped := self._databases - present:
            self.drop_where(lambda key: key[1] in dropped)
        self._databases = self._databases & present | {database_id}
