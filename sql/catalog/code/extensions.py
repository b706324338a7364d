"""The parts of dsdb that PostgreSQL would have as extensions.  Every database can use them, and there are no others.

Schema `system` and its tables are members of the extension `dsdb`.  So pg_dump and tools that compare schemas leave them out.

Invariants:
- pg_dump writes CREATE EXTENSION only for oids from FIRST_OID on.  Such an extension counts as installed while a routine uses its language.
"""

from typing import NamedTuple

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.object_ids import FIRST_OID


class Extension(NamedTuple):
    """An extension.  That of a language has the language's name."""

    oid: int
    name: str
    comment: str

    @property
    def is_built_in(self) -> bool:
        """Whether each new database has it, in PostgreSQL too if it exists there."""
        return self.oid < FIRST_OID

    def is_installed(self, catalog: Catalog, database_id: int) -> bool:
        """Tell whether pg_extension lists it."""
        routines = (each for each in catalog.members(database_id) if isinstance(each, RoutineDescriptor))
        return self.is_built_in or any(each.language == self.name for each in routines)


SYSTEM_EXTENSION = Extension(13_001, "dsdb", "schema system, which describes the cluster")
EXTENSIONS = {
    each.name: each
    for each in (
        SYSTEM_EXTENSION,
        Extension(13_002, "plpgsql", "PL/pgSQL procedural language"),
        Extension(FIRST_OID, "plpython3u", "PL/Python3U untrusted procedural language"),
        Extension(FIRST_OID + 1, "plpyarrow", "Python over Arrow arrays, an untrusted procedural language"),
    )
}
"""By name."""
