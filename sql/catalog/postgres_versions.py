"""The versions of PostgreSQL that a session can see, by its setting postgres_version, and all differences between them.

Invariants:
- Other code reads a field of a version.  It never compares the number.
- A version changes what a session sees, never what is stored.  Syntax and functions of 18 also work as 15.
"""

from typing import NamedTuple


class PostgresVersion(NamedTuple):
    """A major version."""

    number: int


POSTGRES_15 = PostgresVersion(
    number=15,
)
POSTGRES_18 = PostgresVersion(
    number=18,
)
POSTGRES_VERSIONS = {"15": POSTGRES_15, "18": POSTGRES_18}
"""By the value of the setting."""
