"""Fills the virtual tables of schema `information_schema` from the catalogue.

Invariants:
- Rows are in the order of the catalogue, which depends on names only.
- NOT NULL is a property of columns.  Unlike PostgreSQL, no CHECK constraint stands for it.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property

from dsdb.sql.bind.definitions.domains import check_text
from dsdb.sql.bind.definitions.showing.trigger_text import action_text
from dsdb.sql.bind.definitions.used_columns import columns_in
from dsdb.sql.bind.writes.simple_views import writable_columns
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.collations import CollationDescriptor
from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.code.extensions import ExtensionDescriptor
from dsdb.sql.catalog.code.named_types import named_type
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.code.triggers import TRUNCATE, replaces_writes
from dsdb.sql.catalog.descriptors import (
    CheckDescriptor,
    ColumnDescriptor,
    ForeignKeyDescriptor,
    IndexDescriptor,
    IndexState,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.object_ids import DATABASE_OWNER, object_oid
from dsdb.sql.catalog.options.storage_parameters import check_option_of
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.catalog.rights import EVERY_RIGHT, InSchema, role_ids
from dsdb.sql.catalog.roles import OWNER_ID, PUBLIC_ID, ROOT_ID, Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, schema_name
from dsdb.sql.catalog.stored.domain_defaults import domains_of
from dsdb.sql.catalog.stored.texts import ids_in
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_SCHEMA, INFORMATION_TABLES
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.catalog.virtual.system_tables import SYSTEM_SCHEMA, is_virtual
from dsdb.sql.execute.catalog_views.pg_catalog.shown import Shown
from dsdb.sql.execute.catalog_views.show_sequences import owner_of, type_of_sequence
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.collation import DEFAULT_NAME, built_in_collations
from dsdb.sql.types.sql_type import TEXT, SqlType
from dsdb.sql.types.type_ids import short_name


class ShownDatabase:
    """The database that the tables show."""

    def __init__(self, shown: Shown) -> None:
        self.shown = shown
        self.catalog: Catalog = shown.catalog
        self.database_id = shown.database_id
        self.name = shown.database.name
        self.access = shown.access
        self.display = shown.display()

    @cached_property
    def schemas(self) -> dict[str, int]:
        """The id of each schema's owner, by name."""
        owners = {found.name: found.owner_id for found in self.catalog.schemas(self.database_id)}
        return owners | {PUBLIC_SCHEMA: self.shown.database.owner_id}

    @cached_property
    def tables(self) -> list[TableDescriptor]:
        """The listed tables and views that the user may see."""
        return [found for found in self.shown.tables({}) if not is_virtual(found) and self._may_see(found)]

    @cached_property
    def sequences(self) -> list[SequenceDescriptor]:
        """The sequences that the user may see."""
        return [found for found in self.catalog.sequences(self.database_id) if self._may_see(found)]

    def _may_see(self, found: TableDescriptor | SequenceDescriptor) -> bool:
        """Tell whether the user has any right on a relation or its columns.  Others are not shown, as in PostgreSQL."""
        return self.access.owns(found.owner_id) or any(
            self.access.granted(found.owner_id, [grant], grant.column_id) for grant in found.grants
        )

    def role_name(self, role_id: int) -> str:
        """Return the name of a role."""
        role = self.catalog.role_by_id(role_id)
        return "PUBLIC" if role_id == PUBLIC_ID else str(role_id) if role is None else role.name

    def place(self, described: TableDescriptor | SequenceDescriptor) -> tuple[str, str, str]:
        """Return the catalogue, schema and name of a table or sequence."""
        return self.name, schema_name(self.catalog, described), described.name

    def of_table(self, table: TableDescriptor, name: str) -> tuple[str, str, str]:
        """Return the catalogue, schema and name of something that belongs to a table."""
        return self.name, schema_name(self.catalog, table), name


def information_rows(shown: Shown, name: str) -> list[Row]:
    """Return the rows of one of these tables, for the objects that are shown."""
    width = len(INFORMATION_TABLES[name].columns)
    rows = list(_TABLES.get(name, _no_rows)(ShownDatabase(shown)))
    assert all(len(row) == width for row in rows), name
    return rows


def _yes(value: bool) -> str:
    return "YES" if value else "NO"


def _schemata(shown: ShownDatabase) -> Iterator[Row]:
    for name in sorted({*shown.schemas, SYSTEM_SCHEMA, INFORMATION_SCHEMA, PG_CATALOG}):
        owner = DATABASE_OWNER.name if name == PUBLIC_SCHEMA else shown.role_name(shown.schemas.get(name, ROOT_ID))
        yield (shown.name, name, owner, None, None, None, None)


def _tables(shown: ShownDatabase) -> Iterator[Row]:
    for table in shown.tables:
        if not table.is_materialized:
            schema = shown.catalog.schema_by_id(table.schema_id) if table.schema_id else None
            is_temporary = schema is not None and schema.is_temporary
            kind = "VIEW" if table.query is not None else "LOCAL TEMPORARY" if is_temporary else "BASE TABLE"
            is_insertable = any(writable_columns(table, shown.catalog) or [table.query is None])
            yield (*shown.place(table), kind, None, None, None, None, None, _yes(is_insertable), "NO", None)


def _views(shown: ShownDatabase) -> Iterator[Row]:
    for table in shown.tables:
        if table.query is not None and not table.is_materialized:
            definition = f"{shown.display.query(table)};" if shown.access.owns(table.owner_id) else None
            option = (check_option_of(table.parameters) or "none").upper()
            is_writable = _yes(any(writable_columns(table, shown.catalog) or ()))
            by_triggers = [_yes(replaces_writes(table.triggers, command)) for command in (UPDATE, DELETE, INSERT)]
            yield (*shown.place(table), definition, option, is_writable, is_writable, *by_triggers)


def _triggers(shown: ShownDatabase) -> Iterator[Row]:
    for table in shown.tables:
        orders = Counter[tuple[str, str, bool]]()
        for trigger in table.triggers:
            is_shown = trigger.condition is not None and shown.access.owns(table.owner_id)
            condition = shown.display.trigger_condition(table, trigger) if is_shown else None
            for command in [each for each in trigger.commands if each != TRUNCATE]:
                orders[kind := (command, trigger.timing, trigger.is_row)] += 1
                yield (
                    *(*shown.of_table(table, trigger.name), command.upper(), *shown.place(table), orders[kind], condition),
                    *(action_text(trigger, shown.display), "ROW" if trigger.is_row else "STATEMENT", trigger.timing),
                    *(trigger.old_table, trigger.new_table, None, None, None),
                )


def _triggered_columns(shown: ShownDatabase) -> Iterator[Row]:
    for table in shown.tables:
        for trigger in table.triggers:
            for column_id in trigger.update_columns:
                yield (*shown.of_table(table, trigger.name), *shown.place(table), table.column_by_id(column_id).name)


def _columns(shown: ShownDatabase) -> Iterator[Row]:
    for table in shown.tables:
        if table.is_materialized:
            continue
        writable = writable_columns(table, shown.catalog)
        for position, column in enumerate((column for column in table.columns if not column.hidden), start=1):
            domain = next(iter(domains_of(column.type, shown.catalog)), None)
            shown_type, place, short = type_names(shown, column.type if domain is None else domain.base)
            is_nullable = column.nullable and (domain is None or not domain.is_required)
            generated = None if column.generated is None else shown.display.expression(column.generated, table)
            yield (
                *(*shown.place(table), column.name, position, _default(column, table, shown), _yes(is_nullable)),
                *(shown_type, *_sizes(column.type)),
                *(None, None, None, *_collation_place(shown, column.type)),
                *((None,) * 3 if domain is None else _domain_place(shown, domain)),
                *(shown.name, place, short, None, None, None, None, str(position), "NO"),
                *_identity(column, shown.catalog),
                *("NEVER" if generated is None else "ALWAYS", generated, _yes(writable is not None and writable[position - 1])),
            )


def type_names(shown: ShownDatabase, type_: SqlType) -> tuple[str, str, str]:
    """Return data_type, udt_schema and udt_name."""
    named = named_type(type_)
    if named is None and (extension := (type_.element or type_).definition.extension) is not None:
        place = shown.display.names.extension_schema(extension) or PG_CATALOG
        # PostgreSQL names the types of pg_catalog.  An extension that was never created looks as it would in its usual schema.
        members = shown.catalog.members(shown.database_id) if place == PG_CATALOG else ()
        is_created_there = any(isinstance(each, ExtensionDescriptor) and each.name == extension for each in members)
        name = short_name(type_) if is_created_there else "USER-DEFINED"
        return "ARRAY" if type_.is_array else name, place, short_name(type_)
    if named is None:
        return "ARRAY" if type_.is_array else type_.general_name, PG_CATALOG, short_name(type_)
    schema = shown.catalog.schema_by_id(named.schema_id)
    place = PUBLIC_SCHEMA if schema is None else schema.name
    return ("ARRAY", place, f"_{named.name}") if type_.is_array and type_.domain is None else ("USER-DEFINED", place, named.name)


def _domain_place(shown: ShownDatabase, domain: DomainDescriptor, name: str | None = None) -> tuple[str, str, str]:
    """Return the catalogue, schema and name of a domain, or of one of its constraints."""
    schema = shown.catalog.schema_by_id(domain.schema_id)
    return shown.name, PUBLIC_SCHEMA if schema is None else schema.name, name or domain.name


def _listed_domains(shown: ShownDatabase) -> list[DomainDescriptor]:
    members = shown.catalog.members(shown.database_id) if shown.shown.has_others else ()
    return [each for each in members if isinstance(each, DomainDescriptor)]


def _domains(shown: ShownDatabase) -> Iterator[Row]:
    for domain in _listed_domains(shown):
        (shown_type, place, short), sizes = type_names(shown, domain.base), _sizes(domain.base)
        default = None if domain.default is None else shown.display.of_domain(domain.default, domain.base)
        described = (shown_type, *sizes[:2], None, None, None, *_collation_place(shown, domain.base), *sizes[2:], default)
        yield (*_domain_place(shown, domain), *described, shown.name, place, short, None, None, None, None, "1")


def _collation_place(shown: ShownDatabase, type_: SqlType) -> Row:
    if (found := type_.item_collation) is None:
        return (None,) * 3
    own = shown.catalog.member(found.collation_id)
    return (shown.name, PG_CATALOG, found.name) if own is None else (shown.name, shown.display.names.schema_of(own), own.name)


def _collations(shown: ShownDatabase) -> Iterator[Row]:
    own = [each.collation for each in shown.catalog.members(shown.database_id) if isinstance(each, CollationDescriptor)]
    yield (shown.name, PG_CATALOG, DEFAULT_NAME, "NO PAD")
    yield from ((*_collation_place(shown, TEXT.with_collation(each)), "NO PAD") for each in (*built_in_collations(), *own))


def _domain_constraints(shown: ShownDatabase) -> Iterator[Row]:
    for domain in _listed_domains(shown):
        for check in domain.checks:
            yield (*_domain_place(shown, domain, check.name), *_domain_place(shown, domain), "NO", "NO")


def _domain_types(shown: ShownDatabase) -> Iterator[Row]:
    for domain in _listed_domains(shown):
        if shown.access.owns(domain.owner_id):
            yield (shown.name, *type_names(shown, domain.base)[1:], *_domain_place(shown, domain))


def _typed_columns(shown: ShownDatabase) -> Iterator[tuple[TableDescriptor, ColumnDescriptor, DomainDescriptor | None]]:
    """Yield each visible column, with its table and its domain."""
    for table in shown.tables:
        for column in table.columns:
            if not column.hidden and not table.is_materialized:
                yield table, column, next(iter(domains_of(column.type, shown.catalog)), None)


def _column_domains(shown: ShownDatabase) -> Iterator[Row]:
    for table, column, domain in _typed_columns(shown):
        if domain is not None and shown.access.owns(domain.owner_id):
            yield (*_domain_place(shown, domain), *shown.place(table), column.name)


def _column_types(shown: ShownDatabase) -> Iterator[Row]:
    for table, column, domain in _typed_columns(shown):
        yield (shown.name, *type_names(shown, column.type if domain is None else domain.base)[1:], *shown.place(table), column.name)


def _listed_composites(shown: ShownDatabase) -> list[CompositeDescriptor]:
    members = shown.catalog.members(shown.database_id)
    return [each for each in members if isinstance(each, CompositeDescriptor) and shown.access.rights(each) & Right.USAGE]


def _composite_types(shown: ShownDatabase) -> Iterator[Row]:
    for composite in _listed_composites(shown):
        yield (shown.name, schema_name(shown.catalog, composite), composite.name, "STRUCTURED", "YES", *(None,) * 24)


def _attributes(shown: ShownDatabase) -> Iterator[Row]:
    for composite in _listed_composites(shown):
        for position, (name, type_) in enumerate(zip(composite.names, composite.types), start=1):
            (shown_type, place, short), sizes = type_names(shown, type_), _sizes(type_)
            is_required = any(domain.is_required for domain in domains_of(type_, shown.catalog)[:1])
            yield (
                *(shown.name, schema_name(shown.catalog, composite), composite.name, name, position, None, _yes(not is_required)),
                *(shown_type, *sizes[:2], *(None,) * 6, *sizes[2:]),
                *(shown.name, place, short, None, None, None, None, str(position), "NO"),
            )


def _element_types(shown: ShownDatabase) -> Iterator[Row]:
    for table in shown.tables:
        for position, column in enumerate((column for column in table.columns if not column.hidden), start=1):
            if column.type.element is not None and column.type.domain is None and not table.is_materialized:
                shown_type, place, short = type_names(shown, column.type.element)
                own = (*shown.place(table), "TABLE", str(position), shown_type)
                yield (*own, *(None,) * 15, shown.name, place, short, None, None, None, None, f"a{position}")


def _default(column: ColumnDescriptor, table: TableDescriptor, shown: ShownDatabase) -> str | None:
    return shown.display.default(column, table) if column.identity is None or column.identity.is_default else None


def _sizes(type_: SqlType) -> Row:
    """Return the columns from character_maximum_length to interval_precision."""
    return (*type_.definition.sizes(type_), None)


def _identity(column: ColumnDescriptor, catalog: Catalog) -> Row:
    """Return the columns from is_identity to identity_cycle."""
    sequence = None if column.identity is None else catalog.sequence_by_id(column.identity.sequence_id)
    if column.identity is None or sequence is None or column.identity.is_default:
        return ("NO", None, None, None, None, None, "NO")
    generation = "ALWAYS" if column.identity.always else "BY DEFAULT"
    numbers = (sequence.start, sequence.increment, sequence.maximum, sequence.minimum)
    return ("YES", generation, *map(str, numbers), _yes(sequence.is_cyclic))


def _listed_sequences(shown: ShownDatabase) -> Iterator[SequenceDescriptor]:
    """Yield the sequences, without those of identity columns."""
    for sequence in shown.sequences:
        _, column = owner_of(shown.catalog, sequence)
        identity = None if column is None else column.identity
        if identity is None or identity.sequence_id != sequence.sequence_id or (identity.is_default and not (column and column.hidden)):
            yield sequence


def _sequences(shown: ShownDatabase) -> Iterator[Row]:
    for sequence in _listed_sequences(shown):
        type_ = type_of_sequence(shown.catalog, sequence)
        numbers = (sequence.start, sequence.minimum, sequence.maximum, sequence.increment)
        yield (
            *shown.place(sequence),
            str(type_),
            type_.definition.sizes(type_).precision,
            2,
            0,
            *map(str, numbers),
            _yes(sequence.is_cyclic),
        )


def _table_constraints(shown: ShownDatabase) -> Iterator[Row]:
    for table in shown.tables:
        found: list[tuple[str, str, IndexDescriptor | None, ForeignKeyDescriptor | None]]
        found = [(index.name, "PRIMARY KEY" if index is table.declared_key else "UNIQUE", index, None) for index in _unique_keys(table)]
        found += [(check.name, "CHECK", None, None) for check in _checks(table)]
        found += [(key.name, "FOREIGN KEY", None, key) for key in table.foreign_keys]
        for name, kind, index, key in found:
            timed = key or index
            deferred = (_yes(timed is not None and timed.is_deferrable), _yes(timed is not None and timed.is_deferred))
            distinct = _yes(index.nulls_distinct) if index is not None and kind == "UNIQUE" else None
            yield (*shown.of_table(table, name), *shown.place(table), kind, *deferred, "YES", distinct)


def _checks(table: TableDescriptor) -> list[CheckDescriptor]:
    """Return the CHECK constraints, without those that stand for a NOT NULL in the making."""
    return [check for check in table.checks if check.not_null is None]


def _unique_keys(table: TableDescriptor) -> Iterator[IndexDescriptor]:
    """Yield the indexes of PRIMARY KEY and UNIQUE constraints."""
    if table.query is None and not table.has_hidden_key(table.primary):
        yield table.primary
    yield from (index for index in table.indexes if index.is_constraint and index.state is IndexState.PUBLIC)


def _key_column_usage(shown: ShownDatabase) -> Iterator[Row]:
    for table in shown.tables:
        for index in _unique_keys(table):
            for position, part in enumerate(index.columns, start=1):
                name = table.column_by_id(part.column_id).name
                yield (*shown.of_table(table, index.name), *shown.place(table), name, position, None)
        for key in table.foreign_keys:
            parent = shown.catalog.table_by_id(key.parent_id)
            unique = None if parent is None else _parent_key(parent, key)
            places = {} if unique is None else {part.column_id: at for at, part in enumerate(unique.columns, start=1)}
            for position, (column, other) in enumerate(zip(key.columns, key.parent_columns), start=1):
                name = table.column_by_id(column).name
                yield (*shown.of_table(table, key.name), *shown.place(table), name, position, places.get(other))


def _parent_key(parent: TableDescriptor, key: ForeignKeyDescriptor) -> IndexDescriptor | None:
    """Return the unique index that a foreign key refers to."""
    wanted = set(key.parent_columns)
    return next((index for index in _unique_keys(parent) if {part.column_id for part in index.columns} == wanted), None)


def _referential_constraints(shown: ShownDatabase) -> Iterator[Row]:
    for table in shown.tables:
        for key in table.foreign_keys:
            parent = shown.catalog.table_by_id(key.parent_id)
            unique = None if parent is None else _parent_key(parent, key)
            target = (None, None, None) if parent is None or unique is None else shown.of_table(parent, unique.name)
            match = "FULL" if key.is_full else "NONE"
            yield (*shown.of_table(table, key.name), *target, match, key.on_update.value, key.on_delete.value)


def _constraint_column_usage(shown: ShownDatabase) -> Iterator[Row]:
    for table in shown.tables:
        for index in _unique_keys(table):
            for part in index.columns:
                yield (*shown.place(table), table.column_by_id(part.column_id).name, *shown.of_table(table, index.name))
        for check in _checks(table):
            for name in sorted(columns_in(check.expression)):
                yield (*shown.place(table), name, *shown.of_table(table, check.name))
        for key in table.foreign_keys:
            parent = shown.catalog.table_by_id(key.parent_id)
            if parent is not None:
                for column in key.parent_columns:
                    yield (*shown.place(parent), parent.column_by_id(column).name, *shown.of_table(table, key.name))


def _constraint_table_usage(shown: ShownDatabase) -> Iterator[Row]:
    for table in shown.tables:
        for name in [index.name for index in _unique_keys(table)]:
            yield (*shown.place(table), *shown.of_table(table, name))
        for key in table.foreign_keys:
            parent = shown.catalog.table_by_id(key.parent_id)
            if parent is not None:
                yield (*shown.place(parent), *shown.of_table(table, key.name))


def _check_constraints(shown: ShownDatabase) -> Iterator[Row]:
    for domain in _listed_domains(shown):
        for each in domain.checks:
            yield (*_domain_place(shown, domain, each.name), check_text(domain, each, shown.display).removeprefix("CHECK "))
    for table in shown.tables:
        for check in _checks(table):
            clause = shown.display.expression(check.expression, table)
            yield (*shown.of_table(table, check.name), f"({clause}){'' if check.is_valid else ' NOT VALID'}")


_COLUMN_RIGHTS = (Right.INSERT, Right.REFERENCES, Right.SELECT, Right.UPDATE)
_TABLE_RIGHTS = (*_COLUMN_RIGHTS, Right.DELETE, Right.TRIGGER, Right.TRUNCATE)


def _table_privileges(shown: ShownDatabase) -> Iterator[Row]:
    for table in (table for table in shown.tables if not table.is_materialized):
        for grantor, grantee, right, is_grantable in granted_rights(shown, table, 0, _TABLE_RIGHTS):
            yield (grantor, grantee, *shown.place(table), right.name, _yes(is_grantable), _yes(right is Right.SELECT))


def _of_own_roles(shown: ShownDatabase, privileges: Iterator[Row]) -> Iterator[Row]:
    """Leave out the rights that only PUBLIC gives the user.  privileges: rows that begin with grantor and grantee."""
    own = {role.name for role in shown.catalog.roles() if shown.access.owns(role.role_id)}
    return (row for row in privileges if own.intersection(row[:2]))


def _column_privileges(shown: ShownDatabase) -> Iterator[Row]:
    for table in shown.tables:
        for column in table.columns:
            if not column.hidden and not table.is_materialized:
                for grantor, grantee, right, is_grantable in granted_rights(shown, table, column.column_id, _COLUMN_RIGHTS):
                    yield (grantor, grantee, *shown.place(table), column.name, right.name, _yes(is_grantable))


def _usage_privileges(shown: ShownDatabase) -> Iterator[Row]:
    for sequence in shown.sequences:
        # PostgreSQL lists the owner's right only once there are others.
        if sequence.grants:
            for grantor, grantee, right, is_grantable in granted_rights(shown, sequence, 0, (Right.USAGE,)):
                yield (grantor, grantee, *shown.place(sequence), "SEQUENCE", right.name, _yes(is_grantable))


def granted_rights(shown: ShownDatabase, table: InSchema, column_id: int, known: Sequence[Right]) -> Iterator[tuple[str, str, Right, bool]]:
    """Yield grantor, grantee, right, and whether the grantee may grant it, if the user is one of the two.  column_id: 0 for the table."""
    held: dict[tuple[int, int], tuple[Right, Right]] = {(table.owner_id, table.owner_id): (EVERY_RIGHT, EVERY_RIGHT)}
    for grant in table.grants:
        if grant.column_id in (0, column_id) and grant.role_id != table.owner_id:
            place = (table.owner_id if grant.grantor_id == OWNER_ID else grant.grantor_id, grant.role_id)
            rights, grantable = held.get(place, (Right(0), Right(0)))
            held[place] = (rights | grant.rights, grantable | grant.grantable)
    for (grantor_id, role_id), (rights, grantable) in held.items():
        if role_id == PUBLIC_ID or shown.access.owns(role_id) or shown.access.owns(grantor_id):
            names = shown.role_name(grantor_id), shown.role_name(role_id)
            grantee = shown.catalog.role_by_id(role_id)
            if grantee is not None and (grantee.is_superuser or table.owner_id in role_ids(shown.catalog, grantee)):
                grantable = EVERY_RIGHT
            yield from ((*names, right, bool(grantable & right)) for right in known if rights & right)


def _enabled_roles(shown: ShownDatabase) -> Iterator[Row]:
    return iter([(role.name,) for role in shown.catalog.roles() if shown.access.owns(role.role_id)])


def _applicable_roles(shown: ShownDatabase) -> Iterator[Row]:
    for role in shown.catalog.roles():
        for membership in role.member_of if shown.access.owns(role.role_id) else ():
            yield (role.name, shown.role_name(membership.role_id), _yes(membership.is_admin))


def _view_tables(shown: ShownDatabase) -> Iterator[Row]:
    for view in shown.tables:
        for table_id in dict.fromkeys(reference.table_id for reference in view.references):
            if (table := shown.catalog.table_by_id(table_id)) is not None and not view.is_materialized:
                yield (*shown.place(view), *shown.place(table))


def _view_columns(shown: ShownDatabase) -> Iterator[Row]:
    for view in shown.tables:
        used = {(reference.table_id, column_id) for reference in view.references for column_id, _ in reference.columns}
        for table_id, column_id in () if view.is_materialized else sorted(used):
            if (table := shown.catalog.table_by_id(table_id)) is not None and shown.access.owns(table.owner_id):
                yield (*shown.place(view), *shown.place(table), table.column_by_id(column_id).name)


def specific_name(routine: RoutineDescriptor) -> str:
    """Return the name that tells a routine from its overloads."""
    return f"{routine.name}_{object_oid(routine.routine_id)}"


def _called_routines(shown: ShownDatabase, text: str) -> Iterator[Row]:
    """Yield the catalogue, schema and specific name of each routine that a stored text calls and the user owns."""
    for routine in filter(None, map(shown.catalog.routine_by_id, sorted(set(ids_in(text))))):
        if shown.access.owns(routine.owner_id):
            yield (shown.name, schema_name(shown.catalog, routine), specific_name(routine))


def _view_routines(shown: ShownDatabase) -> Iterator[Row]:
    for view in shown.tables:
        if view.query is not None and not view.is_materialized:
            yield from ((*shown.place(view), *called) for called in _called_routines(shown, view.query))


def _check_routines(shown: ShownDatabase) -> Iterator[Row]:
    checks = [(_domain_place(shown, domain, each.name), each.expression) for domain in _listed_domains(shown) for each in domain.checks]
    checks += [(shown.of_table(table, each.name), each.expression) for table in shown.tables for each in _checks(table)]
    return ((*place, *called) for place, text in checks for called in _called_routines(shown, text))


def _no_rows(_: ShownDatabase) -> Iterator[Row]:
    return iter(())


_TABLES: dict[str, Callable[[ShownDatabase], Iterator[Row]]] = {
    "administrable_role_authorizations": lambda shown: (row for row in _applicable_roles(shown) if row[2] == "YES"),
    "applicable_roles": _applicable_roles,
    "attributes": _attributes,
    "character_sets": lambda shown: iter([(None, None, "UTF8", "UCS", "UTF8", shown.name, None, None)]),
    "check_constraint_routine_usage": _check_routines,
    "check_constraints": _check_constraints,
    "collations": _collations,
    "column_domain_usage": _column_domains,
    "column_privileges": _column_privileges,
    "column_udt_usage": _column_types,
    "columns": _columns,
    "constraint_column_usage": _constraint_column_usage,
    "constraint_table_usage": _constraint_table_usage,
    "domain_constraints": _domain_constraints,
    "domain_udt_usage": _domain_types,
    "domains": _domains,
    "element_types": _element_types,
    "enabled_roles": _enabled_roles,
    "information_schema_catalog_name": lambda shown: iter([(shown.name,)]),
    "key_column_usage": _key_column_usage,
    "referential_constraints": _referential_constraints,
    "role_column_grants": lambda shown: _of_own_roles(shown, _column_privileges(shown)),
    "role_table_grants": lambda shown: _of_own_roles(shown, _table_privileges(shown)),
    "role_usage_grants": lambda shown: _of_own_roles(shown, _usage_privileges(shown)),
    "schemata": _schemata,
    "sequences": _sequences,
    "table_constraints": _table_constraints,
    "table_privileges": _table_privileges,
    "tables": _tables,
    "triggered_update_columns": _triggered_columns,
    "triggers": _triggers,
    "usage_privileges": _usage_privileges,
    "user_defined_types": _composite_types,
    "view_column_usage": _view_columns,
    "view_routine_usage": _view_routines,
    "view_table_usage": _view_tables,
    "views": _views,
}
