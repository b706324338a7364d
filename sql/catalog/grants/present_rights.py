"""Combines the tables that an open transaction sees with the current rights, so that REVOKE and new policies take effect at once.

    the transaction's catalogue ─┐
                                 ├─▶ its tables, with the owners, grants and policies of now, and the roles of now
    the present catalogue ───────┘

Invariants:
- A table whose present policies use columns or tables that the transaction does not know is barred, so that its statements fail.
"""

from typing import Any

import msgspec

from dsdb.sql.catalog.catalog import Catalog, SchemaBarrier
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TableDescriptor
from dsdb.storage.timestamp import MAX_TIMESTAMP

_FIELDS: dict[type, tuple[str, ...]] = {
    DatabaseDescriptor: ("owner_id", "grants", "public_owner_id", "public_grants", "default_grants", "type_owners", "type_grants"),
    TableDescriptor: ("owner_id", "grants", "policies", "has_row_security", "forces_row_security", "audited"),
}
"""Fields of descriptors that decide on who may do what, if they are more than the owner and the grants."""


def with_rights_of(present: Catalog, known: Catalog, since: int = -1) -> Catalog:
    """Return the catalogue that a transaction knows, with the rights of the present one.  since: the version whose rights it has."""
    changes: dict[tuple[str, int], Any] = {}
    barriers: dict[int, SchemaBarrier] = {}
    roles = [("role", role.role_id) for role in present.roles()]
    changed = present.changed_since(since)
    for kind, number in dict.fromkeys((*known.keys(), *roles)) if changed is None else changed:
        if kind in ("fence", "watch"):
            continue
        old, now = known.descriptor(kind, number), present.descriptor(kind, number)
        if old is now or ((now is None or old is None) and kind != "role"):
            continue
        new = now if old is None or now is None or kind == "role" else _with_rights(old, now)
        if new == old:
            continue
        if isinstance(new, TableDescriptor) and not _knows_policies(known, new):
            barriers[number] = SchemaBarrier(number, b"", MAX_TIMESTAMP)
        else:
            changes[kind, number] = (old, new)
    if not changes and not barriers:
        return known
    merged = known.changed(changes)
    merged.barriers = {**known.barriers, **barriers}
    return merged


def _with_rights(old: Any, now: Any) -> Any:
    return msgspec.structs.replace(old, **{field: getattr(now, field) for field in _FIELDS.get(type(old), ("owner_id", "grants"))})


def _knows_policies(known: Catalog, table: TableDescriptor) -> bool:
    """Tell whether the transaction knows all that the policies of a table use."""
    own = {column.column_id for column in table.columns}
    for policy in table.policies:
        if not own.issuperset(column_id for column_id, _ in policy.columns):
            return False
        for reference in policy.references:
            read = known.table_by_id(reference.table_id)
            columns = () if read is None else {column.column_id for column in read.columns}
            if read is None or any(column_id not in columns for column_id, _ in reference.columns):
                return False
    return True
