"""The columns that a read names.

A read returns complete rows, so any cache may keep them.  But it leaves references in place of the large values of other columns
(`encoding.references`).  It may always return more values than were wanted, as nodes of older versions do.
"""

from typing import TypeAlias

WantedColumns: TypeAlias = frozenset[int] | None
"""Ids of the columns whose large values a reader needs; None for all."""

NO_LARGE_VALUES: frozenset[int] = frozenset()
