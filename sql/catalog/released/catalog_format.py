"""The format of the catalogue, which keeps nodes of older versions from tables that they would damage.

A node ignores fields of descriptors that its version lacks.  So it would write rows without index entries, and misread rows of other
layouts.  The first change that needs such a field raises the catalogue's format.

    VERSION_KEY = (version, format)       a node that finds the format too new ends
    VERSION_KEY = version                 format 1

Formats before that of the last release are only read: such a cluster upgrades with all nodes stopped (`formats.in_effect`).

Invariants:
- A format is raised only if all nodes know it (`leases`), and never lowered.
- A new cluster has the newest format.
- A node whose version does not know the format of the catalogue reads none of it, and ends.
"""

import functools
from collections.abc import Mapping
from typing import Any

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.cluster_settings import settings_since
from dsdb.sql.catalog.code.extensions import EXTENSION_OF_CLASS, EXTENSIONS, ExtensionDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, DatabaseDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.options.access_methods import ACCESS_METHODS
from dsdb.sql.catalog.options.operator_classes import class_names
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage import formats

with deferrable_imports():
    from dsdb.sql.catalog.transition import decode_target

RELEASED_FIELDS: Mapping[str, int] = {
    "RoleDescriptor": 17, "Membership": 4, "DatabaseDescriptor": 24, "EnumLabels": 5, "Grant": 5, "DefaultGrant": 4, "TypeOwner": 2,
    "TypeComment": 2, "TypeGrants": 2, "SchemaDescriptor": 6, "TableDescriptor": 42, "ColumnDescriptor": 20, "SqlType": 11, "RowFields": 5,
    "DomainName": 4, "Collation": 4, "RangeNames": 3, "RangeName": 3, "IdentityKind": 3, "IndexDescriptor": 38, "IndexColumn": 2,
    "IndexExpression": 3, "CheckDescriptor": 8, "RowLayout": 2, "LayoutColumn": 8, "ValueShape": 2, "ForeignKeyDescriptor": 14,
    "PendingChange": 6, "JobStatement": 3, "ViewReference": 4, "PolicyDescriptor": 10, "TriggerDescriptor": 17, "RowTtl": 4,
    "SequenceDescriptor": 19, "CollationDescriptor": 11, "CompositeDescriptor": 11, "ConfigurationDescriptor": 9, "DomainDescriptor": 15,
    "DomainCheck": 4, "ExtensionDescriptor": 10, "RangeTypeDescriptor": 11, "RoutineDescriptor": 26, "RoutineArgument": 4, "Locale": 2,
    "KeyExpression": 3, "PartitionKey": 8, "PartitionBound": 6, "PartitionOf": 3, "PublicationDescriptor": 15, "ListedTable": 3,
    "ListedSchema": 1, "OperatorDescriptor": 17, "FunctionReference": 2, "OperatorReference": 2, "Implementation": 8, "Aggregate": 4,
    "CastDescriptor": 13, "RuleDescriptor": 9, "DictionaryDescriptor": 10, "TablespaceDescriptor": 10, "StatisticsDescriptor": 13,
    "LanguageEntry": 4, "NotNullDescriptor": 5,
}  # fmt: skip
"""The number of fields of each struct in the last release.  Later versions add fields at the end of a struct."""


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


def needed_format(changes: Mapping[tuple[str, int], tuple[Any, Any]], least: int) -> int:
    """Return the oldest format from `least` on that can store the new descriptors of changes."""
    if least < formats.CLUSTER and all(type(each).__name__ in RELEASED_FIELDS and _fits(each) for each in new_descriptors(changes)):
        return least
    return formats.CLUSTER


def _fits(value: object) -> bool:
    """Say whether all fields that the last release lacks have their defaults, in a descriptor or a part of one."""
    if isinstance(value, tuple):
        return all(map(_fits, value))
    if not isinstance(value, msgspec.Struct):
        return True
    if isinstance(value, ColumnDescriptor) and value.arrow_decimal is not None:
        value = msgspec.structs.replace(value, arrow_decimal=None)  # a node that ignores it reads and writes the same rows
    if _since(value) > formats.CLUSTER_OF_LAST_RELEASE:
        return False
    parts = msgspec.structs.astuple(value)
    known = RELEASED_FIELDS.get(type(value).__name__, len(parts))
    return parts[known:] == _defaults(type(value))[known:] and _fits(parts[:known])


def _since(value: msgspec.Struct) -> int:
    """Return the first version that knows the object or setting that a struct names, or computes an index's entries."""
    match value:
        case SqlType():
            return value.name.since
        case ExtensionDescriptor():
            return EXTENSIONS[value.name].since
        case IndexDescriptor():
            return max(ACCESS_METHODS[value.method].since if value.method else 1, value.filled_in_format)
        case TableDescriptor():
            classes = [name for index in value.indexes if index.method for name in class_names(value, index)]
            return max([EXTENSIONS[EXTENSION_OF_CLASS[name]].since for name in classes if name in EXTENSION_OF_CLASS], default=1)
        case DatabaseDescriptor() | RoutineDescriptor():
            return settings_since(dict(value.settings))
        case RoleDescriptor():
            return settings_since([*dict(value.settings), *[name for _, name, _ in value.database_settings]])
    return 1


@functools.cache
def _defaults(kind: type[msgspec.Struct]) -> tuple[object, ...]:
    return tuple(field.default for field in msgspec.structs.fields(kind))
