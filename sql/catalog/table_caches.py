"""The caches of a process that have entries for tables, such as their codecs.  A node removes those of dropped tables now and then.

Invariants:
- Removing an entry changes no result.  So it does no harm that temporary tables, uncommitted ones, and those of other nodes in the process
  count as dropped.
"""

from collections.abc import Callable, Iterator
from typing import Any

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.virtual.system_tables import virtual_schema

_caches: list[tuple[dict[Any, Any], Callable[[Any], TableDescriptor]]] = []


def table_cache[K, V](table_of: Callable[[Any], TableDescriptor]) -> dict[K, V]:
    """Return a new cache, which lasts as long as the process.  table_of: returns the table of a value."""
    cache: dict[K, V] = {}
    _caches.append((cache, table_of))
    return cache


def is_dropped(relation: TableDescriptor | SequenceDescriptor, catalog: Catalog) -> bool:
    """Tell whether a catalogue lacks a relation that is not virtual."""
    if isinstance(relation, SequenceDescriptor):
        return catalog.sequence_by_id(relation.sequence_id) is None
    return catalog.table_by_id(relation.table_id) is None and not virtual_schema(relation)


def evict_dropped_tables(catalog: Catalog) -> Iterator[None]:
    """Remove the entries of dropped tables from all these caches, and yield after each.  Other threads may use the caches meanwhile."""
    for cache, table_of in _caches:
        for key in list(cache):
            if (value := cache.get(key)) is not None and is_dropped(table_of(value), catalog):
                cache.pop(key, None)
                yield
