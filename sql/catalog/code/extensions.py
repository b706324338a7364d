"""The parts of dsdb that PostgreSQL would have as extensions.  Every database can use them, and there are no others.

Schema `system` and its tables are members of the extension `dsdb`.  So pg_dump and tools that compare schemas leave them out.

Invariants:
- pg_dump writes CREATE EXTENSION only for those that are not built in.  Such a one counts as installed while a routine uses its language.
"""

from collections.abc import Iterable
from typing import NamedTuple

from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.kinds.member import Member

_OPTIONAL_FROM = 16_384
"""PostgreSQL's least oid of an object that is not built in."""


class Extension(NamedTuple):
    """An extension.  That of a language has the language's name."""

    oid: int
    name: str
    comment: str

    @property
    def is_built_in(self) -> bool:
        """Whether each new database has it, in PostgreSQL too if it exists there."""
        return self.oid < _OPTIONAL_FROM

    def is_installed(self, members: Iterable[Member]) -> bool:
        """Tell whether pg_extension lists it in a database with these members."""
        routines = (each for each in members if isinstance(each, RoutineDescriptor))
        return self.is_built_in or any(each.language == self.name for each in routines)


SYSTEM_EXTENSION = Extension(13_001, "dsdb", "schema system, which describes the cluster")
EXTENSIONS = {
    each.name: each
    for each in (
        SYSTEM_EXTENSION,
        Extension(13_002, "plpgsql", "PL/pgSQL procedural language"),
        Extension(_OPTIONAL_FROM, "plpython3u", "PL/Python3U untrusted procedural language"),
        Extension(_OPTIONAL_FROM + 1, "plpyarrow", "Python over Arrow arrays, an untrusted procedural language"),
    )
}
"""By name."""
