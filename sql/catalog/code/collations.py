"""The collations that users create, and their names in stored texts.

    pg_collation."57"."n:und-u-ks-level2"       its id, whether it is deterministic (d) or not (n), and its locale

Invariants:
- Only the name, schema, owner and comment of a collation change.  So types and stored texts have all that decides its order.

Not here: the built-in ones, and the order itself (`dsdb.sql.types.collation`).
"""

from collections.abc import Iterator, Sequence
from typing import ClassVar

import msgspec

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.text.characters import capped_int
from dsdb.sql.types.collation import Collation

COLLATION_SCHEMA = "pg_collation"


class CollationDescriptor(Member, frozen=True, kw_only=True):
    """A collation.  locale: as `Collation` has it; libc_locale: as it was given, if the provider is libc and not icu."""

    KIND: ClassVar[str] = "collation"
    ID_FIELD: ClassVar[str] = "collation_id"
    NAME_SPACE: ClassVar[str] = "collation"

    collation_id: int
    locale: str
    is_deterministic: bool = True
    libc_locale: str | None = None

    @property
    def collation(self) -> Collation:
        """The collation as types refer to it."""
        return Collation(self.locale, self.is_deterministic, collation_id=self.collation_id)


def stored_name(collation: Collation) -> tuple[str, ...]:
    """Return the dotted name of a collation in stored texts."""
    if not collation.collation_id:
        return (collation.name,)
    return (COLLATION_SCHEMA, str(collation.collation_id), ("d:" if collation.is_deterministic else "n:") + collation.locale)


def of_stored_name(parts: Sequence[str]) -> Collation | None:
    """Undo `stored_name` for a user's collation; None for other names."""
    if len(parts) != 3 or parts[0] != COLLATION_SCHEMA or not parts[1].isdecimal():
        return None
    return Collation(parts[2][2:], parts[2].startswith("d:"), collation_id=capped_int(parts[1]))


def collation_ids_of(value: object) -> Iterator[int]:
    """Yield the ids of the users' collations in the types of a descriptor, or of a part of one."""
    if isinstance(value, Collation):
        yield from filter(None, [value.collation_id])
    elif isinstance(value, tuple | msgspec.Struct):
        for part in value if isinstance(value, tuple) else msgspec.structs.astuple(value):
            yield from collation_ids_of(part)
