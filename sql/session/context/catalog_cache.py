"""The node's cache for the rows of pg_catalog and information_schema (`dsdb.sql.pg_catalog.row_cache`)."""

import threading
from collections.abc import Iterator
from typing import Any

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.table_caches import is_dropped
from dsdb.sql.resources.sized_cache import SizedCache

PARTS_MAX = 500_000
BYTES_MAX = 256 << 20


class CatalogCache(SizedCache[Any]):
    """A cache whose keys are tuples, with the id of a database in the second place."""

    def __init__(self, *, bytes_max: int = BYTES_MAX, entries_max: int = PARTS_MAX) -> None:
        super().__init__(bytes_max=bytes_max, entries_max=entries_max)
        self.changing = threading.Lock()
        """Functions that DuckDB calls in its threads may make parts too."""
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

    def evict_dropped(self, catalog: Catalog) -> Iterator[None]:
        """Remove the parts of the relations that a catalogue no longer has.  Yields between short steps."""
        for key in self.keys_where(lambda part: part.relation is not None and is_dropped(part.relation, catalog)):
            with self.changing:
                self.evict(key)
            yield
