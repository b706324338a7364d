"""The built-in types whose names released versions left to users.  A user's type or table of such a name hides the built-in type.

So every text that dsdb reads again, such as a stored expression or a dump, names these types with their schema.
"""

from dsdb.sql.types.sql_type import SqlType, TypeName

_KEYWORDS = (TypeName.MONEY, TypeName.POINT, TypeName.XML)
"""Without quotes, these words have never meant a user's type."""
YIELDING_TYPES = frozenset([name for name in TypeName if name.since > 4 and name not in _KEYWORDS])


def unambiguous_name(type_: SqlType) -> str:
    """Return a name of a built-in type that no user's type can hide."""
    return f"pg_catalog.{type_}" if (type_.element or type_).name in YIELDING_TYPES else str(type_)
