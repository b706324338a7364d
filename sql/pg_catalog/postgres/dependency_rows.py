"""Rows of the tables that say which objects need which others: pg_depend, pg_shdepend, and the rules in pg_rewrite.

    view ◀─ i ── its rule ── n ─▶ each column that the view reads        index ── a ─▶ its columns, or ── i ─▶ its constraint

`n`: the object keeps the other one from being dropped; `a`: it is dropped with the other one; `i`: it is a part of the other one;
`e`: it is a member of an extension; `P` and `S`: it is a partition's copy of the first, and a part of the second.

Invariants:
- They show the graph that DROP follows (`dsdb.sql.ddl.graph`), and add the objects that only PostgreSQL's catalogue has.
- No object of a user is listed as depending on a built-in object, as in PostgreSQL.
"""

from collections.abc import Iterator
from itertools import starmap

from dsdb.sql.bind.definitions.inherited_parts import row_triggers
from dsdb.sql.bind.definitions.standard_bodies import conflict_targets
from dsdb.sql.bind.definitions.views import tables_grouped_by_key
from dsdb.sql.catalog.code.extensions import PG_CRON, fixed_extension
from dsdb.sql.catalog.code.routines import LANGUAGE_OIDS
from dsdb.sql.catalog.descriptors import ForeignKeyDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import (
    index_oid,
    object_oid,
    role_oid,
    row_constraint_oids,
    rule_oid,
    table_rule_oid,
    trigger_oid,
    type_oid,
)
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.catalog.roles import ROOT_ID
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES
from dsdb.sql.ddl.core.objects import AUTOMATIC, INTERNAL, NORMAL, Address, CatalogObject
from dsdb.sql.ddl.databases import Database
from dsdb.sql.ddl.routines.functions import Routine
from dsdb.sql.ddl.schemas import PublicSchema
from dsdb.sql.ddl.tables.objects import ForeignKey, Index, Table, ViewQuery, column_address
from dsdb.sql.ddl.tables.rules import rule_text
from dsdb.sql.ddl.tablespaces import Tablespace
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Fields, Rows, relation_oid
from dsdb.sql.pg_catalog.postgres.not_null_rows import listed_not_nulls
from dsdb.sql.pg_catalog.postgres.partition_rows import parent_of, partition_references
from dsdb.sql.pg_catalog.postgres.relation_rows import parent_index
from dsdb.sql.pg_catalog.postgres.server_rows import members_of
from dsdb.sql.types.sql_type import array_of

_EVENTS = {UPDATE: "2", INSERT: "3", DELETE: "4"}
_Edge = tuple[Address, Address, str]
"""The dependent object, the one that it needs, and the letter of their relationship."""


def _row(dependent: Address, needed: Address, deptype: str) -> Fields:
    return {
        "classid": CATALOG_TABLES[dependent.table].table_id,
        "objid": dependent.oid,
        "objsubid": dependent.column,
        "refclassid": CATALOG_TABLES[needed.table].table_id,
        "refobjid": needed.oid,
        "refobjsubid": needed.column,
        "deptype": deptype,
    }


def _shown_objects(view: CatalogView) -> Iterator[tuple[CatalogObject, Address]]:
    for each in view.objects():
        if (address := each.address) is not None:
            yield each, address


def dependency_rows(view: CatalogView) -> Rows:
    """Return pg_depend."""
    extensions = view.extensions if view.lists_non_relations else []
    found = [(Address(*member), each.address, "e") for each in extensions for member in members_of(each.extension)]
    cron = fixed_extension(view.catalog, view.database_id, PG_CRON)
    for each, own in _shown_objects(view):
        found += [(own, Address("pg_extension", PG_CRON.oid), "e")] if cron is not None and each.object_id in cron.member_ids else []
        found += [(own, needed, deptype) for needed, deptype in _needs(view, each)]
        found += _of_postgres(view, each, own)
    found += [edge for table in view.tables() for edge in _of_partitions(view, table)]
    found += [(Address("pg_constraint", each.oid), each.subject, AUTOMATIC) for each in listed_not_nulls(view)]
    return starmap(_row, dict.fromkeys(found))


def _needs(view: CatalogView, each: CatalogObject) -> Iterator[tuple[Address, str]]:
    """Yield what an object needs: of a table, the columns in place of the whole, if it uses any."""
    covered: set[tuple[int, bool]] = set()
    for need in each.needed_columns():
        table = view.catalog.table_by_id(need.object_id)
        if table is not None and (column := column_address(table, need.column_id)) is not None:
            covered.add((need.object_id, need.deptype == NORMAL))
            yield column, need.deptype
    for need in each.needs():
        needed = view.object(need.object_id)
        if need.type is not None:
            yield Address("pg_type", type_oid(need.type)), need.deptype
        elif need.deptype != INTERNAL and (need.object_id, need.deptype == NORMAL) not in covered and needed and needed.address:
            yield needed.address, need.deptype


def _of_postgres(view: CatalogView, each: CatalogObject, own: Address) -> Iterator[_Edge]:
    """Yield the dependencies of an object that only PostgreSQL has, such as those of its array type."""
    if (type_ := view.names.type_by_id(each.object_id) if own.table == "pg_type" or isinstance(each, Table) else None) is not None:
        named, relation = Address("pg_type", type_oid(type_)), Address("pg_class", object_oid(each.object_id))
        yield Address("pg_type", type_oid(array_of(type_))), named, INTERNAL
        if type_.row_type_id == each.object_id:
            yield (named, relation, INTERNAL) if isinstance(each, Table) else (relation, named, INTERNAL)
    match each:
        case Routine() if each.desc.language != "sql" and each.desc.aggregate is None:
            yield own, Address("pg_language", LANGUAGE_OIDS[each.desc.language]), NORMAL
        case Routine():
            for table_id, name in conflict_targets(each.desc):
                table = view.catalog.table_by_id(table_id)
                for index in () if table is None else (table.primary, *table.indexes):
                    if table is not None and index.name == name:
                        yield own, Address("pg_constraint", index_oid(table, index)), NORMAL
        case Index() if own.table == "pg_constraint":
            yield Address("pg_class", own.oid), own, INTERNAL
        case Index() if len(each.desc.expressions) == len(each.desc.columns) and not each.desc.stored:
            yield own, Address("pg_class", relation_oid(each.table)), AUTOMATIC
        case ForeignKey() if (key := parent_index(view, each.desc)[1]) is not None:
            yield own, Address("pg_class", key.oid), NORMAL
        case ViewQuery():
            deptypes = [INTERNAL] if view.postgres.has_newer_catalog else [INTERNAL, NORMAL]
            yield from ((own, Address("pg_class", relation_oid(each.table)), deptype) for deptype in deptypes)
            for keyed in tables_grouped_by_key(each.table, view.catalog, view.execution.session):
                yield own, Address("pg_constraint", index_oid(keyed, keyed.primary)), NORMAL


def _of_partitions(view: CatalogView, table: TableDescriptor) -> Iterator[_Edge]:
    """Yield the dependencies of a table's foreign keys to partitions, and of the parts that it has from its parent."""
    for each in partition_references(view, table):
        yield Address("pg_constraint", each.oid), Address("pg_constraint", each.parent_oid), INTERNAL
    if (parent := parent_of(view, table)) is not None:
        for listed_in, own, original in _copied_parts(view, table, parent):
            yield Address(listed_in, own), Address(listed_in, original), "P"
            yield Address(listed_in, own), Address("pg_class", relation_oid(table)), "S"


def _copied_parts(view: CatalogView, table: TableDescriptor, parent: TableDescriptor) -> Iterator[tuple[str, int, int]]:
    """Yield the catalogue table, the oid and the original's oid of each index, key and trigger that a partition has from its parent."""
    indexes = {each.index.name: each for each in view.indexes_of(parent)}
    for index in view.indexes_of(table):
        if (above := indexes.get(index.index.parent_index)) is not None:
            yield "pg_class", index.oid, above.oid
            if index.is_constraint and above.is_constraint:
                yield "pg_constraint", index.oid, above.oid
    keys = {each.name: oid for oid, each in row_constraint_oids(parent)}
    for oid, key in row_constraint_oids(table):
        if isinstance(key, ForeignKeyDescriptor) and key.parent_key in keys:
            yield "pg_constraint", oid, keys[key.parent_key]
    for trigger in table.triggers:
        if (original := row_triggers(parent).get(trigger.name)) is not None:
            yield "pg_trigger", trigger_oid(table, trigger), trigger_oid(parent, original)


def rule_rows(view: CatalogView) -> Rows:
    """Yield pg_rewrite.  Besides the rules of tables, each view has the one rule that PostgreSQL would run for it."""
    for relation in view.tables():
        if relation.query is not None:
            names: Fields = {"oid": rule_oid(relation), "rulename": "_RETURN", "ev_class": relation_oid(relation)}
            yield {**names, "ev_type": "1", "ev_enabled": "O", "is_instead": True}
        for rule in relation.rules:
            names = {"oid": table_rule_oid(relation, rule), "rulename": rule.name, "ev_class": relation_oid(relation)}
            yield {**names, "ev_type": _EVENTS[rule.command], "ev_enabled": rule.firing.value, "is_instead": rule.is_instead}


def rule_view_rows(view: CatalogView) -> Rows:
    """Yield pg_rules."""
    for table in view.tables():
        for rule in table.rules:
            names: Fields = {"schemaname": view.schema_name(table), "tablename": table.name, "rulename": rule.name}
            yield names | {"definition": f"{rule_text(table, rule, view.display())};"}


def role_dependency_rows(view: CatalogView) -> Rows:
    """Yield pg_shdepend for this database: the objects that a role owns (o), has rights on (a), or has policies for (r)."""
    shared: list[CatalogObject] = [*Database.every(view.place), *Tablespace.every(view.place)] if view.lists_non_relations else []
    for each, own in (*[(each, each.address) for each in shared], *_shown_objects(view)):
        assert own is not None, each.name
        database = 0 if isinstance(each, Database | Tablespace) else object_oid(view.database_id)
        for dependent, role_id, kind in dict.fromkeys(_roles_of(each, own)):
            if role_id > ROOT_ID:  # the others cannot be dropped
                yield _row(dependent, Address("pg_authid", role_oid(role_id)), kind) | {"dbid": database}


def _roles_of(each: CatalogObject, own: Address) -> Iterator[tuple[Address, int, str]]:
    if each.owner_id is not None and (each.has_own_owner or not isinstance(each, PublicSchema)):
        yield own, each.owner_id, "o"
    for grant in each.grants:
        if grant.role_id != each.owner_id:
            yield (column_address(each.desc, grant.column_id) if isinstance(each, Table) else None) or own, grant.role_id, "a"
    yield from ((own, role_id, "r") for role_id in each.named_roles())
