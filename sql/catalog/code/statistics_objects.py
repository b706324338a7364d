"""The descriptor of CREATE STATISTICS.  It is kept for clients, and the planner does not read it."""

from collections.abc import Callable
from typing import ClassVar, Self

import msgspec

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.references import ViewReference

STATISTICS_KINDS = {"ndistinct": "d", "dependencies": "f", "mcv": "m"}
"""Their letters in pg_statistic_ext."""


class StatisticsDescriptor(Member, frozen=True, kw_only=True):
    """A statistics object."""

    KIND: ClassVar[str] = "statistics_object"  # the keys of `statistics` have the results of ANALYZE
    ID_FIELD: ClassVar[str] = "statistics_id"
    NAME_SPACE: ClassVar[str] = "statistics object"

    statistics_id: int
    reference: ViewReference
    """The table, and the columns in `columns` and `expressions`, with the names that they had then."""
    columns: tuple[str, ...]
    expressions: tuple[str, ...]
    """Stored texts."""
    kinds: tuple[str, ...]
    """Of STATISTICS_KINDS; none for a single expression."""
    target: int = -1

    @property
    def table_references(self) -> tuple[ViewReference, ...]:
        """Its table."""
        return (self.reference,)

    def with_texts(self, changed: Callable[[str], str]) -> Self:
        """Return it with other expressions."""
        return msgspec.structs.replace(self, expressions=tuple(map(changed, self.expressions)))
