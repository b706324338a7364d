"""Mends the faulty descriptors that released versions stored, whenever the catalogue reads them.

A name could have a NUL character, for instance that of an imported column.  No text value can hold such a name, so the system tables and
dumps would fail.  Each NUL is read as the sign ␀.

Version 86c58855 gave a column a new id by ALTER COLUMN … TYPE, and left the old one in policies and grants.

Invariants:
- No role gains access: a policy whose column cannot be found allows no row, and a grant on an unknown column is dropped.
"""

from collections.abc import Callable
from typing import Any

import msgspec

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import PolicyDescriptor

_NUL_SIGN = "\u2400"
_replace = msgspec.structs.replace


def decode_without_nul[T](decode: Callable[[bytes], T], stored: bytes) -> T:
    """Decode MessagePack, with another sign for each NUL in its strings.  Raises msgspec.DecodeError."""
    found = decode(stored)
    if b"\\u0000" not in msgspec.json.encode(found):
        return found
    return decode(msgspec.msgpack.encode(_without_nul(msgspec.msgpack.decode(stored))))


def _without_nul(value: Any) -> Any:
    if isinstance(value, str):
        return value.replace("\0", _NUL_SIGN)
    if isinstance(value, dict):
        return {_without_nul(key): _without_nul(item) for key, item in value.items()}
    return [_without_nul(item) for item in value] if isinstance(value, list) else value


def with_present_columns(table: TableDescriptor) -> TableDescriptor:
    """Return a stored table whose policies and grants name only columns that it has."""
    if not table.policies and not table.grants:
        return table
    present = {0, *(column.column_id for column in table.columns)}
    return _replace(
        table,
        policies=tuple([each if present.issuperset(dict(each.columns)) else _mended(each, table, present) for each in table.policies]),
        grants=tuple([grant for grant in table.grants if grant.column_id in present]),
    )


def _mended(policy: PolicyDescriptor, table: TableDescriptor, present: set[int]) -> PolicyDescriptor:
    columns: dict[int, str] = {}
    for column_id, name in policy.columns:
        found = table.column_by_id(column_id) if column_id in present else table.column(name)
        # The column that took the place of another has its name, and a higher id.
        if found is None or found.column_id < column_id or found.column_id in columns:
            using, check = policy.using and "FALSE", policy.check and "FALSE"
            return _replace(policy, using=using, check=check, columns=(), using_references=(), check_references=())
        columns[found.column_id] = name
    return _replace(policy, columns=tuple(sorted(columns.items())))
