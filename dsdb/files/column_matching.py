"""Matches the columns of several files by their names, so that files whose columns have changed are one table.

    2023.csv   id, name           ─▶   id, name, note      `note` is NULL in the rows of 2023.csv
    2024.csv   ID, note, name

Invariants:
- Names match in any case, but equal names match first.  The first file that has a column spells its name.
- A file that shares no column with the files before it is refused, because it belongs to another table or has no header.

Not here: the types of the columns (`type_merging`, `type_inference`).
"""

from collections.abc import Sequence

from dsdb.errors import DataError


def matched(columns: Sequence[str], names: Sequence[str]) -> dict[str, str]:
    """Return a file's name for each of some columns that it has.  names: of all its columns."""
    exact = set(columns).intersection(names)
    others = {name.lower(): name for name in names if name not in exact}
    found = {column: column if column in exact else others.pop(column.lower(), None) for column in columns}
    return {column: name for column, name in found.items() if name is not None}


def united(columns: Sequence[str], file: str, names: Sequence[str], *, may_be_disjoint: bool = False) -> list[str]:
    """Return the columns of earlier files, followed by the new ones of another file.  Raises DataError."""
    known = set(matched(columns, names).values())
    if columns and names and not known and not may_be_disjoint:
        message = f"{file} has columns {', '.join(names)}, the file before it {', '.join(columns)}"
        raise DataError(message, sqlstate="22000", hint="Read files without a common column by themselves, or give union_by_name = true.")
    return [*columns, *(name for name in names if name not in known)]


class MissingColumns:
    """Reports each column that some files lack, once.

    warnings: receives the reports.  is_upsert: a missing column is an error, because its NULLs would overwrite stored values.
    """

    def __init__(self, warnings: list[str], *, is_upsert: bool = False) -> None:
        self._warnings = warnings
        self._is_upsert = is_upsert
        self._reported: set[str] = set()

    def report(self, file: str, column: str) -> None:
        """Report that a file lacks a column.  Raises DataError."""
        if self._is_upsert:
            message = f'{file} has no column "{column}", which other files have, so the upsert would set it to NULL'
            raise DataError(message, sqlstate="22000", hint="Upsert files with different columns by themselves.")
        if column not in self._reported:
            self._reported.add(column)
            self._warnings.append(f'{file} has no column "{column}", which is NULL in the rows of all files that lack it')
