"""The oids of what users create, as PostgreSQL's clients know them: 32 bits, and from 16384 on.

    database, schema, table, sequence     16384 + id
    schema public                         2200, as in PostgreSQL
    rule of a view, policy, label of an enum, array of a user's type, default, type of rows: each kind in a range of its own from 2²⁹ on
    index, constraint                     2³¹ + 512 · id of the table + a number within the table

Invariants:
- An object keeps its oid while it exists, except for policies, labels, defaults, NOT NULL and foreign keys to partitions.
- Two objects have different oids, unless the ids of their tables differ by more than 65,535.  An index and its constraint have the same.

Not here: the oids of PostgreSQL's own objects (`pg_catalog`, `types.type_ids`).
"""

from collections.abc import Callable, Iterable, Sequence
from zlib import crc32

from dsdb.sql.catalog.code.domains import DomainCheck, DomainDescriptor
from dsdb.sql.catalog.code.rules import RULES_MAX, RuleDescriptor
from dsdb.sql.catalog.code.triggers import TRIGGERS_MAX, TriggerDescriptor
from dsdb.sql.catalog.descriptors import CheckDescriptor, ForeignKeyDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.policies import PolicyDescriptor
from dsdb.sql.catalog.roles import PUBLIC_ID, ROOT_ID, RoleDescriptor
from dsdb.sql.types.collation import built_in_oid
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.type_ids import entry_of

FIRST_OID = 16_384
"""The least oid of an object that a user has created."""
PUBLIC_OID = 2_200
ROOT_OID = 10
DATABASE_OWNER = RoleDescriptor(role_id=6_171 - FIRST_OID, name="pg_database_owner")
"""The role that pg_catalog shows as the first owner of schema `public`.  It stands for the owner of the database, and is not stored."""
_KIND_OIDS = 1 << 28
"""Size of the range of each of the following kinds."""
_RULES_FROM, _POLICIES_FROM, _ENUM_ARRAYS_FROM, _LABELS_FROM, _DEFAULTS_FROM = (number * _KIND_OIDS for number in range(2, 7))
_TRIGGERS_FROM = _KIND_OIDS
_ROW_TYPES_FROM = 7 * _KIND_OIDS
_TOASTS_FROM = _RULES_FROM + _KIND_OIDS // 2
"""Shares the range of rules, which another table lists."""
_POLICIES_OF_TABLE = 64
_LABELS_OF_TYPE = 4_096
_COLUMNS_OF_TABLE = 1_600
_NOT_NULLS_OF_TABLE = 2_048
_PARTS_FROM = 1 << 31
_PARTS_OF_TABLE = 512
_TABLES = (1 << 31) // _PARTS_OF_TABLE
_ROUNDS = 64
"""Ids of tables are less than so many times _TABLES: 268 million."""


def object_oid(descriptor_id: int) -> int:
    """Return the oid of a database, schema, table or sequence."""
    return descriptor_id + FIRST_OID


def role_oid(role_id: int) -> int:
    """Return the oid of a role; 0 for PUBLIC."""
    return ROOT_OID if role_id == ROOT_ID else 0 if role_id == PUBLIC_ID else object_oid(role_id)


def role_id_of_oid(oid: int) -> int:
    """Undo `role_oid`."""
    return ROOT_ID if oid == ROOT_OID else PUBLIC_ID if oid == 0 else descriptor_id(oid)


def type_oid(type_: SqlType) -> int:
    """Return the oid of a type.  Those of a user's type and of its arrays follow from its id."""
    if type_.domain is not None:
        return object_oid(type_.domain.type_id)
    if type_.element is not None and type_.element.domain is not None:
        return _ENUM_ARRAYS_FROM + type_.element.domain.type_id
    if type_.element is not None and type_.element.labels is not None:
        return _ENUM_ARRAYS_FROM + type_.element.labels.type_id
    if (ranges := (type_.element or type_).ranges) is not None:
        return _ENUM_ARRAYS_FROM + ranges.own.type_id if type_.is_array else object_oid(ranges.own.type_id)
    if row_id := (type_.element or type_).row_type_id:
        return _ENUM_ARRAYS_FROM + row_id % _KIND_OIDS if type_.is_array else row_type_oid(row_id)
    return entry_of(type_).oid if type_.labels is None else object_oid(type_.labels.type_id)


def row_type_oid(number: int) -> int:
    """Return the oid of the composite type with an id, or of the row type of the table with it."""
    return _ROW_TYPES_FROM + number % _KIND_OIDS


def type_id_of(oid: int) -> int:
    """Return the id of the user's type or table that `type_oid` has made an oid of; nothing has the id if there is none."""
    return oid % _KIND_OIDS if oid // _KIND_OIDS * _KIND_OIDS in (_ENUM_ARRAYS_FROM, _ROW_TYPES_FROM) else descriptor_id(oid)


def domain_check_oids(domain: DomainDescriptor) -> list[tuple[int, DomainCheck]]:
    """Return the constraints of a domain with their oids."""
    return list(zip(_oids(domain.type_id, [crc32(check.name.encode()) for check in domain.checks]), domain.checks))


def schema_oid(schema_id: int) -> int:
    """Return the oid of a schema.  schema_id: 0 for `public`."""
    return object_oid(schema_id) if schema_id else PUBLIC_OID


def rule_oid(view: TableDescriptor) -> int:
    """Return the oid of the rule that stands for a view's query."""
    return _RULES_FROM + view.table_id % _KIND_OIDS


def table_rule_oid(table: TableDescriptor, rule: RuleDescriptor) -> int:
    """Return the oid of a table's rule.  It shares the range of triggers, and changes as theirs do."""
    return _TRIGGERS_FROM + (table.table_id * RULES_MAX + table.rules.index(rule)) % _KIND_OIDS


def toast_oid(table: TableDescriptor) -> int:
    """Return the oid of the TOAST table that stands for a table's `toast.` parameters."""
    return _TOASTS_FROM + table.table_id


def policy_oid(table: TableDescriptor, policy: PolicyDescriptor) -> int:
    """Return the oid of a policy.  It changes if an earlier policy of the table is dropped."""
    return _POLICIES_FROM + (table.table_id * _POLICIES_OF_TABLE + table.policies.index(policy)) % _KIND_OIDS


def listed_oid(publication_id: int, listed_id: int) -> int:
    """Return the oid of the row that names a table or schema in a publication.  It shares the range of policies."""
    return _POLICIES_FROM + (publication_id * 65_537 + listed_id) % _KIND_OIDS


def trigger_oid(table: TableDescriptor, trigger: TriggerDescriptor) -> int:
    """Return the oid of a trigger, and of its constraint.  It changes if a trigger with an earlier name is added or dropped."""
    return _TRIGGERS_FROM + (table.table_id * TRIGGERS_MAX + table.triggers.index(trigger)) % _KIND_OIDS


def table_ids_of_trigger(oid: int) -> Sequence[int]:
    """Return the ids of the tables that a trigger with an oid may belong to."""
    is_trigger = _TRIGGERS_FROM <= oid < _TRIGGERS_FROM + _KIND_OIDS
    return range((oid - _TRIGGERS_FROM) // TRIGGERS_MAX, _KIND_OIDS, _KIND_OIDS // TRIGGERS_MAX) if is_trigger else ()


def label_oid(type_id: int, place: int) -> int:
    """Return the oid of an enum's label.  It changes if a label is added before it."""
    return _LABELS_FROM + (type_id * _LABELS_OF_TYPE + place) % _KIND_OIDS


def partition_reference_oids(table_id: int) -> Sequence[int]:
    """Return the oids for a table's foreign keys to single partitions.  They share the range of labels."""
    first = label_oid(table_id, 0)
    return range(first, first + _LABELS_OF_TYPE)


def table_ids_of_partition_reference(oid: int) -> Sequence[int]:
    """Return the ids of the tables that such a foreign key may belong to."""
    is_inside = _LABELS_FROM <= oid < _LABELS_FROM + _KIND_OIDS
    return range((oid - _LABELS_FROM) // _LABELS_OF_TYPE, _KIND_OIDS, _KIND_OIDS // _LABELS_OF_TYPE) if is_inside else ()


def default_oid(table: TableDescriptor, number: int) -> int:
    """Return the oid of the default of the column with a number."""
    return _DEFAULTS_FROM + (table.table_id * _COLUMNS_OF_TABLE + number) % _KIND_OIDS


def not_null_oid(holder_id: int, number: int = 0) -> int:
    """Return the oid of the NOT NULL of a table's column with a number, or of a domain.  It shares the range of defaults."""
    return _DEFAULTS_FROM + (holder_id * _NOT_NULLS_OF_TABLE + number) % _KIND_OIDS


def holder_ids_of_not_null(oid: int) -> Sequence[int]:
    """Return the ids of the tables and domains that a NOT NULL with an oid may belong to."""
    is_not_null = _DEFAULTS_FROM <= oid < _DEFAULTS_FROM + _KIND_OIDS
    return range((oid - _DEFAULTS_FROM) // _NOT_NULLS_OF_TABLE, _KIND_OIDS, _KIND_OIDS // _NOT_NULLS_OF_TABLE) if is_not_null else ()


def descriptor_id(oid: int) -> int:
    """Return the id of the database, schema, table or sequence with an oid; no descriptor has it if there is none."""
    return oid - FIRST_OID


def with_new_id(oid: int, new_id: Callable[[int], int]) -> int:
    """Return the oid that an object has after the ids of its descriptors have changed."""
    if oid >= _PARTS_FROM:
        table_id, slot = divmod(oid - _PARTS_FROM, _PARTS_OF_TABLE)
        return _PARTS_FROM + new_id(table_id) % _TABLES * _PARTS_OF_TABLE + slot
    number = type_id_of(oid)
    return oid - number + new_id(number) if 0 < number < _KIND_OIDS else oid


def index_oids(table: TableDescriptor) -> dict[int, int]:
    """Return the oids of a table's indexes, by index id.  The constraint of an index has the same."""
    ids = [index.index_id for index in (table.primary, *table.indexes)]
    return dict(zip(ids, _oids(table.table_id, ids)))


def index_oid(table: TableDescriptor, index: IndexDescriptor) -> int:
    """Return the oid of an index."""
    return index_oids(table)[index.index_id]


def row_constraint_oids(table: TableDescriptor) -> list[tuple[int, CheckDescriptor | ForeignKeyDescriptor]]:
    """Return the CHECK constraints and foreign keys of a table with their oids."""
    indexes = [index.index_id for index in (table.primary, *table.indexes)]
    names = [crc32(found.name.encode()) for found in table.row_constraints]
    return list(zip(_oids(table.table_id, [*indexes, *names])[len(indexes) :], table.row_constraints))


def table_ids_of_part(oid: int) -> Sequence[int]:
    """Return the ids of the tables that an index or constraint with an oid may belong to."""
    return range((oid - _PARTS_FROM) // _PARTS_OF_TABLE, _ROUNDS * _TABLES, _TABLES) if oid >= _PARTS_FROM else ()


def relation_ids_of(oid: int) -> Sequence[int] | None:
    """Return the ids of the relations that an object with an oid may be or belong to; None if its kind does not tell."""
    if oid >= _PARTS_FROM:
        return table_ids_of_part(oid)
    return (type_id_of(oid),) if oid < _KIND_OIDS or oid >= _ROW_TYPES_FROM or _ENUM_ARRAYS_FROM <= oid < _LABELS_FROM else None


def _oids(table_id: int, numbers: Iterable[int]) -> list[int]:
    """Return an oid for each number.  Of two that would get the same, the later one gets the next free one."""
    begin, taken = _PARTS_FROM + table_id % _TABLES * _PARTS_OF_TABLE, dict[int, None]()
    for number in numbers:
        slot = number % _PARTS_OF_TABLE
        while slot in taken:
            slot += 1
        taken[slot] = None
    return [begin + slot for slot in taken]


def collation_oid(type_: SqlType) -> int:
    """Return the oid of a type's collation; 0 if it can have none."""
    found = type_.named_collation
    if found is None:
        return entry_of(type_).collation
    return object_oid(found.collation_id) if found.collation_id else built_in_oid(found.name)
