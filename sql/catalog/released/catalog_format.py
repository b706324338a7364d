"""The format of the catalogue, which keeps nodes of older versions from tables that they would damage.

A node ignores fields of descriptors that its version lacks.  So it would write rows without index entries, and misread rows of other
layouts.  The first change that needs such a field raises the catalogue's format.

    format 1    VERSION_KEY = version                 nodes of all versions
    format 2    VERSION_KEY = (version, format)       nodes of the first release cannot decode it, so they get no lease and run no statement
    format 3    the same                              nodes of the second release find the format too new, and end
    format 4    the same                              so do nodes of the third release
    format 5    the same                              so do nodes of the fourth release

Invariants:
- A format is raised only if all nodes know it (`leases`), and never lowered.
- A new cluster has the newest format.
- A node whose version does not know the format of the catalogue reads none of it, and ends.
"""

import functools
from collections.abc import Mapping
from typing import Any

import msgspec

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.key_types import has_byte_keys
from dsdb.sql.catalog.predefined_roles import PREDEFINED_BY_ID
from dsdb.sql.catalog.stored.texts import texts_of, type_ids_in
from dsdb.sql.catalog.transition import decode_target
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage import formats
from dsdb.storage.formats import FORMAT_OF_BYTE_KEYS, FORMAT_OF_DEFINITIONS, FORMAT_OF_TYPE_IDS

FIRST_FORMAT = 1


RELEASED_FIELDS: Mapping[int, Mapping[str, int]] = {
    1: {
        "DatabaseDescriptor": 2, "SequenceDescriptor": 9, "TableDescriptor": 11, "ColumnDescriptor": 7, "IndexDescriptor": 4,
        "CheckDescriptor": 2, "SqlType": 4,
    },
    2: {
        "DatabaseDescriptor": 7, "SchemaDescriptor": 5, "SequenceDescriptor": 16, "RoleDescriptor": 15, "Membership": 2,
        "Grant": 5, "DefaultGrant": 4, "EnumLabels": 5, "TableDescriptor": 29, "ColumnDescriptor": 12, "SqlType": 6,
        "IdentityKind": 3, "IndexDescriptor": 15, "IndexColumn": 2, "IndexExpression": 3, "CheckDescriptor": 5,
        "ForeignKeyDescriptor": 11, "PolicyDescriptor": 9, "ViewReference": 4, "PendingChange": 5, "RowLayout": 2, "LayoutColumn": 7,
    },
    3: {
        "RoleDescriptor": 16, "Membership": 2, "DatabaseDescriptor": 15, "EnumLabels": 5, "Grant": 5, "DefaultGrant": 4,
        "TypeOwner": 2, "TypeComment": 2, "TypeGrants": 2, "SchemaDescriptor": 6, "TableDescriptor": 35, "ColumnDescriptor": 16,
        "SqlType": 11, "RowFields": 5, "DomainName": 4, "Collation": 4, "RangeNames": 3, "RangeName": 3, "IdentityKind": 3,
        "IndexDescriptor": 27, "IndexColumn": 2, "IndexExpression": 3, "CheckDescriptor": 5, "RowLayout": 2, "LayoutColumn": 8,
        "ValueShape": 2, "ForeignKeyDescriptor": 12, "PendingChange": 6, "JobStatement": 3, "ViewReference": 4,
        "PolicyDescriptor": 10, "TriggerDescriptor": 17, "RowTtl": 4, "SequenceDescriptor": 19, "CollationDescriptor": 11,
        "CompositeDescriptor": 11, "ConfigurationDescriptor": 9, "DomainDescriptor": 13, "DomainCheck": 4, "ExtensionDescriptor": 9,
        "RangeTypeDescriptor": 11, "RoutineDescriptor": 25, "RoutineArgument": 4,
    },
    4: {
        "RoleDescriptor": 17, "Membership": 2, "DatabaseDescriptor": 22, "EnumLabels": 5, "Grant": 5, "DefaultGrant": 4, "TypeOwner": 2,
        "TypeComment": 2, "TypeGrants": 2, "SchemaDescriptor": 6, "TableDescriptor": 37, "ColumnDescriptor": 17, "SqlType": 11,
        "RowFields": 5, "DomainName": 4, "Collation": 4, "RangeNames": 3, "RangeName": 3, "IdentityKind": 3, "IndexDescriptor": 35,
        "IndexColumn": 2, "IndexExpression": 3, "CheckDescriptor": 6, "RowLayout": 2, "LayoutColumn": 8, "ValueShape": 2,
        "ForeignKeyDescriptor": 13, "PendingChange": 6, "JobStatement": 3, "ViewReference": 4, "PolicyDescriptor": 10,
        "TriggerDescriptor": 17, "RowTtl": 4, "SequenceDescriptor": 19, "CollationDescriptor": 11, "CompositeDescriptor": 11,
        "ConfigurationDescriptor": 9, "DomainDescriptor": 13, "DomainCheck": 4, "ExtensionDescriptor": 9, "RangeTypeDescriptor": 11,
        "RoutineDescriptor": 26, "RoutineArgument": 4, "Locale": 2, "KeyExpression": 3, "PartitionKey": 6, "PartitionBound": 6,
        "PartitionOf": 3, "PublicationDescriptor": 14, "ListedTable": 3, "ListedSchema": 1, "OperatorDescriptor": 17,
        "FunctionReference": 2, "OperatorReference": 2, "Implementation": 8, "Aggregate": 4,
    },
}  # fmt: skip
"""The number of fields of each struct in each released format.  Later versions add fields at the end of a struct."""


class NewerCatalogError(FeatureNotSupportedError):
    """The cluster uses a format of the catalogue that this version does not know."""


def check_format(format: int) -> None:
    """Refuse a catalogue of a newer format, because this version would misread it.  Raises NewerCatalogError."""
    if format > formats.CLUSTER:
        raise NewerCatalogError(
            f"the cluster has version {format}, and this node knows versions up to {formats.CLUSTER}: start it with a newer version of dsdb"
        )


def new_descriptors(changes: Mapping[tuple[str, int], tuple[Any, Any]]) -> list[Any]:
    """Return the new descriptors of changes.  The targets of unfinished ones count, which must not be refused at their last step."""
    found = [new for _, new in changes.values() if new is not None]
    return found + [decode_target(change.target) for each in found if isinstance(each, TableDescriptor) for change in each.pending]


def needed_format(changes: Mapping[tuple[str, int], tuple[Any, Any]], least: int = FIRST_FORMAT) -> int:
    """Return the oldest format from `least` on that can store the new descriptors of changes."""
    if least >= formats.CLUSTER:
        return least
    descriptors = new_descriptors(changes)
    tables = [each for each in descriptors if isinstance(each, TableDescriptor)]
    if any(type_ids_in(stored.text) for table in tables for stored in texts_of(table)):
        least = max(least, FORMAT_OF_TYPE_IDS)
    if any(table.primary.stored for table in tables):
        least = max(least, FORMAT_OF_DEFINITIONS)
    if any(map(has_byte_keys, tables)):
        least = max(least, FORMAT_OF_BYTE_KEYS)
    for format, fields in RELEASED_FIELDS.items():
        if format >= least and all(type(each).__name__ in fields and _fits(each, format) for each in descriptors):
            return format
    return formats.CLUSTER


def _fits(value: object, format: int) -> bool:
    """Say whether all fields that a released format lacks have their defaults, in a descriptor or a part of one."""
    if isinstance(value, tuple):
        return all(_fits(part, format) for part in value)
    if not isinstance(value, msgspec.Struct):
        return True
    if (isinstance(value, SqlType) and value.name.since > format) or (format < FORMAT_OF_DEFINITIONS and _names_predefined_role(value)):
        return False
    parts = msgspec.structs.astuple(value)
    known = RELEASED_FIELDS[format].get(type(value).__name__, len(parts))
    return parts[known:] == _defaults(type(value))[known:] and _fits(parts[:known], format)


def _names_predefined_role(value: msgspec.Struct) -> bool:
    """Tell whether a struct names a role that released versions lack."""
    named = [getattr(value, field, None) for field in ("role_id", "owner_id", "creator_id")]
    return not PREDEFINED_BY_ID.keys().isdisjoint([*named, *getattr(value, "role_ids", ())])


@functools.cache
def _defaults(kind: type[msgspec.Struct]) -> tuple[object, ...]:
    return tuple(field.default for field in msgspec.structs.fields(kind))
