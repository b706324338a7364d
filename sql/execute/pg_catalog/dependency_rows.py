"""Rows of the tables that say which objects need which others: pg_depend, pg_shdepend, and the rules of views in pg_rewrite.

    view ◀─ i ── its rule ── n ─▶ each column that the view reads        index ── a ─▶ its columns, or ── i ─▶ its constraint

`n`: the object keeps the other one from being dropped; `a`: it is dropped with the other one; `i`: it is a part of the other one;
`e`: it is a member of an extension.

Invariants:
- No object of a user is listed as depending on a built-in object, as in PostgreSQL.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from dsdb.sql.bind.definitions.used_columns import columns_in
from dsdb.sql.bind.stored.needed_keys import tables_of_needed_keys
from dsdb.sql.catalog.descriptors import ForeignKeyDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import (
    default_oid,
    index_oid,
    object_oid,
    policy_oid,
    role_oid,
    row_constraint_oids,
    rule_oid,
    schema_oid,
    type_oid,
)
from dsdb.sql.catalog.pg_catalog import CATALOG_TABLES
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.roles import PUBLIC_ID, ROOT_ID, Grant
from dsdb.sql.catalog.stored.texts import ids_in
from dsdb.sql.catalog.system_tables import is_virtual
from dsdb.sql.execute.pg_catalog.extension_rows import extensions, members_of
from dsdb.sql.execute.pg_catalog.relation_rows import Fields, Rows, parent_index
from dsdb.sql.execute.pg_catalog.shown import Index, Shown, Wanted, attribute_numbers, relation_oid
from dsdb.sql.execute.sequences.show_sequences import owner_of
from dsdb.sql.types.sql_type import SqlType, TypeName, array_of


class Address(NamedTuple):
    """An object as pg_depend names it.  table: of pg_catalog, which lists it; column: a number, 0 for the whole object."""

    table: str
    oid: int
    column: int = 0

    def fields(self, prefix: str = "") -> Fields:
        """Return the three columns that hold it.  prefix: of their names."""
        return {f"{prefix}classid": CATALOG_TABLES[self.table].table_id, f"{prefix}objid": self.oid, f"{prefix}objsubid": self.column}


Dependency = tuple[Address, Address, str]
"""The dependent object, the one that it needs, and the letter of their relationship."""


def dependency_rows(shown: Shown, _: Wanted) -> Rows:
    """Yield pg_depend."""
    members = [(Address(*member), Address("pg_extension", each.oid), "e") for each in extensions(shown) for member in members_of(each)]
    for dependent, needed, kind in dict.fromkeys((*members, *_dependencies(shown))):
        yield dependent.fields() | needed.fields("ref") | {"deptype": kind}


def _dependencies(shown: Shown) -> Iterator[Dependency]:
    for labels in shown.database.types:
        type_ = SqlType(TypeName.ENUM, labels=labels)
        yield Address("pg_type", type_oid(type_)), Address("pg_namespace", schema_oid(labels.schema_id)), "n"
        yield Address("pg_type", type_oid(array_of(type_))), Address("pg_type", type_oid(type_)), "i"
    for relation in shown.relations({}):
        if isinstance(relation, TableDescriptor) and is_virtual(relation):
            continue
        yield _whole(relation), Address("pg_namespace", shown.schema_oid(relation)), "n"
        if isinstance(relation, SequenceDescriptor):
            yield from _of_sequence(shown, relation)
            continue
        yield from _of_columns(shown, relation)
        yield from (dependency for index in shown.indexes_of(relation) for dependency in _of_index(shown, index))
        yield from _of_constraints(shown, relation)
        yield from _of_queries(shown, relation)


def _whole(relation: TableDescriptor | SequenceDescriptor) -> Address:
    return Address("pg_class", relation_oid(relation))


def _columns(table: TableDescriptor, column_ids: Iterable[int]) -> list[Address]:
    """Return the addresses of some columns, or that of the table if users know none of them."""
    numbers, oid = attribute_numbers(table), relation_oid(table)
    return [Address("pg_class", oid, numbers[column_id]) for column_id in column_ids if column_id in numbers] or [_whole(table)]


def _column_ids(table: TableDescriptor, text: str) -> list[int]:
    names = columns_in(text)
    return [column.column_id for column in table.columns if column.name in names]


def _named_in(shown: Shown, text: str | None) -> Iterator[Address]:
    """Yield the types and relations that a stored expression names by id."""
    for found in sorted(ids_in(text or "")):
        if shown.enum(object_oid(found)) is not None:
            yield Address("pg_type", object_oid(found))
        elif (relation := shown.relation(object_oid(found))) is not None:
            yield _whole(relation)


def _of_sequence(shown: Shown, sequence: SequenceDescriptor) -> Iterator[Dependency]:
    table, column = owner_of(shown.catalog, sequence)
    if table is not None and column is not None:
        identity = column.identity
        is_part = identity is not None and identity.sequence_id == sequence.sequence_id and not identity.is_default
        yield _whole(sequence), _columns(table, [column.column_id])[0], "i" if is_part else "a"


def _of_columns(shown: Shown, table: TableDescriptor) -> Iterator[Dependency]:
    for column_id, number in attribute_numbers(table).items():
        column, own = table.column_by_id(column_id), Address("pg_class", relation_oid(table), number)
        if (column.type.element or column.type).labels is not None:
            yield own, Address("pg_type", type_oid(column.type)), "n"
        default = Address("pg_attrdef", default_oid(table, number))
        if column.identity is not None and column.identity.is_default:
            yield default, own, "a"
            yield default, Address("pg_class", object_oid(column.identity.sequence_id)), "n"
        elif column.generated is not None:
            yield default, own, "i"
            yield from ((default, used, "n") for used in _columns(table, _column_ids(table, column.generated)) if used.column)
        elif column.default is not None:
            yield default, own, "a"
        yield from ((default, used, "n") for used in _named_in(shown, column.default or column.generated))


def _of_index(shown: Shown, found: Index) -> Iterator[Dependency]:
    index, own = found.index, Address("pg_class", found.oid)
    keys = _columns(found.table, [*(part.column_id for part in index.columns), *index.stored])
    if found.is_constraint:
        yield own, Address("pg_constraint", found.oid), "i"
        yield from ((Address("pg_constraint", found.oid), column, "a") for column in keys)
        return
    yield from ((own, column, "a") for column in keys)
    for text in [each.text for each in index.expressions] + ([] if index.predicate is None else [index.predicate]):
        yield from ((own, column, "a") for column in _columns(found.table, _column_ids(found.table, text)))
        yield from ((own, used, "n") for used in _named_in(shown, text))


def _of_constraints(shown: Shown, table: TableDescriptor) -> Iterator[Dependency]:
    for oid, constraint in row_constraint_oids(table):
        own = Address("pg_constraint", oid)
        if isinstance(constraint, ForeignKeyDescriptor):
            parent, key = parent_index(shown, constraint)
            yield from ((own, column, "a") for column in _columns(table, constraint.columns))
            yield from ((own, column, "n") for column in _columns(parent, constraint.parent_columns))
            if key is not None:
                yield own, Address("pg_class", key.oid), "n"
        elif constraint.not_null is None:
            columns = _columns(table, _column_ids(table, constraint.expression))
            yield from ((own, column, kind) for column in columns for kind in ("an" if column.column else "a"))
            yield from ((own, used, "n") for used in _named_in(shown, constraint.expression))


def _of_queries(shown: Shown, table: TableDescriptor) -> Iterator[Dependency]:
    """Yield the dependencies of a view's rule, and of a table's policies."""
    if table.query is not None:
        rule = Address("pg_rewrite", rule_oid(table))
        yield from ((rule, _whole(table), kind) for kind in "in")
        yield from ((rule, used, "n") for used in (*_read(shown, table.references), *_named_in(shown, table.query)))
        for keyed in tables_of_needed_keys(table, shown.catalog, shown.execution.session):
            yield rule, Address("pg_constraint", index_oid(keyed, keyed.primary)), "n"
    for policy in table.policies:
        own = Address("pg_policy", policy_oid(table, policy))
        yield own, _whole(table), "a"
        yield from ((own, column, "n") for column in _columns(table, dict(policy.columns)) if column.column)
        named = (*_named_in(shown, policy.using), *_named_in(shown, policy.check))
        yield from ((own, used, "n") for used in (*_read(shown, policy.references), *named))


def _read(shown: Shown, references: Iterable[ViewReference]) -> Iterator[Address]:
    for reference in references:
        if (table := shown.catalog.table_by_id(reference.table_id)) is not None:
            yield from _columns(table, dict(reference.columns))


def rule_rows(shown: Shown, wanted: Wanted) -> Rows:
    """Yield pg_rewrite: each view has the one rule that PostgreSQL would run for it."""
    for view in shown.tables(wanted, "ev_class", ""):
        if view.query is not None:
            names: Fields = {"oid": rule_oid(view), "rulename": "_RETURN", "ev_class": relation_oid(view)}
            yield {**names, "ev_type": "1", "ev_enabled": "O", "is_instead": True}


def role_dependency_rows(shown: Shown, _: Wanted) -> Rows:
    """Yield pg_shdepend for this database: the objects that a role owns (o), has rights on (a), or has policies for (r)."""
    for dependent, role_id, kind in dict.fromkeys(_role_dependencies(shown)):
        if role_id not in (ROOT_ID, PUBLIC_ID):
            database = 0 if dependent.table == "pg_database" else object_oid(shown.database.database_id)
            yield dependent.fields() | Address("pg_authid", role_oid(role_id)).fields("ref") | {"dbid": database, "deptype": kind}


def _role_dependencies(shown: Shown) -> Iterator[tuple[Address, int, str]]:
    def of(own: Address, owner_id: int, grants: Iterable[Grant], numbers: dict[int, int]) -> Iterator[tuple[Address, int, str]]:
        yield own, owner_id, "o"
        for grant in grants:
            if grant.role_id != owner_id:
                yield own._replace(column=numbers.get(grant.column_id, 0)), grant.role_id, "a"

    for database in shown.catalog.databases():
        yield from of(Address("pg_database", object_oid(database.database_id)), database.owner_id, database.grants, {})
    for schema in shown.catalog.schemas(shown.database.database_id):
        yield from of(Address("pg_namespace", object_oid(schema.schema_id)), schema.owner_id, schema.grants, {})
    for each in shown.database.type_owners:
        yield Address("pg_type", object_oid(each.type_id)), each.owner_id, "o"
    for relation in shown.relations({}):
        if isinstance(relation, SequenceDescriptor):
            yield from of(_whole(relation), relation.owner_id, relation.grants, {})
            continue
        yield from of(_whole(relation), relation.owner_id, relation.grants, attribute_numbers(relation))
        for policy in relation.policies:
            yield from ((Address("pg_policy", policy_oid(relation, policy)), role_id, "r") for role_id in policy.role_ids)
