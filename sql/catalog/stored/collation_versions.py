"""Records in each index the version of ICU that it was built with, and notices if a node has another.

Another version may order texts differently, and give them other keys.  A search would then miss entries, and a unique index duplicates.

Invariants:
- A node makes no key of an index with another version (`TableRows`), and relies on no order of one.  So writes that need it fail.
- Queries do without such a secondary index, and REINDEX replaces it.  A table with such a primary key can be scanned and rewritten.
"""

import re

import msgspec

from dsdb.sql.catalog.code.named_types import types_within
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.errors import FeatureNotSupportedError, ObjectNotInStateError
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types import collation
from dsdb.sql.types.sql_type import SqlType

_NAMES_ICU = re.compile(r'COLLATE (?!"?(?:C|POSIX|default|ucs_basic|pg_c_utf8|C\.utf8)"?(?![\w.-]))')
_replace = msgspec.structs.replace


def with_versions(table: TableDescriptor, old: TableDescriptor | None) -> TableDescriptor:
    """Return the next version of a table, in which new indexes that need ICU have this node's version.  Raises FeatureNotSupportedError.

    old: its last version.  In a new table an index may have a version already, because its entries are copied.
    """
    known = {index.index_id: index.collation_version for index in _indexes(table if old is None else old)}
    collated = [column for column in table.columns if _has_icu(column.type)]

    def stamped(index: IndexDescriptor) -> IndexDescriptor:
        version = (known.get(index.index_id) or collation.icu_version()) if _needs_icu(table, index, collated) else ""
        return index if version == index.collation_version else _replace(index, collation_version=version)

    primary, *others = map(stamped, _indexes(table))
    return table if (primary, *others) == _indexes(table) else _replace(table, primary=primary, indexes=tuple(others))


def without_versions(table: TableDescriptor) -> TableDescriptor:
    """Return a table all of whose indexes are going to be filled."""
    primary, *others = [_replace(index, collation_version="") for index in _indexes(table)]
    return _replace(table, primary=primary, indexes=tuple(others))


def _indexes(table: TableDescriptor) -> tuple[IndexDescriptor, ...]:
    return (table.primary, *table.indexes)


def _needs_icu(table: TableDescriptor, index: IndexDescriptor, collated: list[ColumnDescriptor]) -> bool:
    """Tell whether a collation may decide the entries of an index.  A column's name that is only part of a word counts too."""
    if index.locale is not None and not {index.locale.order, index.locale.cases} <= {collation.CODE_POINTS, ""}:
        return True
    texts = " ".join([index.predicate or "", *[key.text for key in index.expressions]])
    keys = {part.column_id for part in (*index.columns, *table.primary.columns)}
    if any(column.column_id in keys or quoted_name(column.name).strip('"') in texts for column in collated):
        return True
    return _NAMES_ICU.search(texts) is not None or any(_has_icu(key.type) for key in index.expressions)


def _has_icu(type_: SqlType) -> bool:
    if type_.element is None and type_.fields is None and type_.ranges is None:
        return bool(collation.order_of(type_.collation))
    return any(collation.order_of((each.subtype or each).collation) for each in types_within(type_))


def has_other_version(index: IndexDescriptor) -> bool:
    """Tell whether an index was built with a version of ICU that this node does not have."""
    return bool(index.collation_version) and index.collation_version != _own_version()


def _own_version() -> str:
    try:
        return collation.icu_version()
    except FeatureNotSupportedError:
        return "none"


def other_version_error(index: IndexDescriptor, *, is_primary: bool) -> ObjectNotInStateError:
    """Return the error for a statement that needs such an index."""
    rewrite = "Rewrite its table with ALTER TABLE ... ALTER COLUMN c TYPE ... COLLATE ... USING c || '', for a column c of the key."
    return ObjectNotInStateError(
        f'index "{index.name}" was built with version {index.collation_version} of ICU, but this node has {_own_version()}',
        detail="Its collation may order texts differently now.",
        hint=rewrite if is_primary else f"Run REINDEX INDEX {quoted_name(index.name)}.",
    )
