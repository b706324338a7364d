"""The rows of `information_schema`, from the catalogue.

Invariants:
- Rows are in the order of the catalogue, which depends on names only.
- A CHECK constraint stands for a NOT NULL only in sessions as PostgreSQL 18.
- The relations of `pg_catalog` and `information_schema` are listed as views, as in pg_class.  Those of `system` are not listed, because
  clients take every other schema for a user's.

Not here: the tables about `rights` and `routines`.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator

from dsdb.sql.bind.definitions.domains import check_text
from dsdb.sql.bind.definitions.used_columns import columns_in
from dsdb.sql.bind.writes.updatable_views import writable_columns
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.collations import CollationDescriptor
from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.code.domains import DomainCheck, DomainDescriptor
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
from dsdb.sql.catalog.inheritance import with_root_identities
from dsdb.sql.catalog.options.storage_parameters import check_option_of
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.catalog.roles import ROOT_ID, Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, schema_name
from dsdb.sql.catalog.stored.domain_defaults import domains_of
from dsdb.sql.catalog.stored.texts import ids_in
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_SCHEMA, INFORMATION_TABLES
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.catalog.virtual.system_tables import SYSTEM_SCHEMA, is_virtual
from dsdb.sql.ddl.sequences import owner_of, type_of_sequence
from dsdb.sql.ddl.tables.triggers import action_text
from dsdb.sql.pg_catalog.catalog_view import CatalogView
from dsdb.sql.pg_catalog.information_schema.database import VisibleDatabase, specific_name, type_names, yes_or_no
from dsdb.sql.pg_catalog.information_schema.rights import RIGHTS_TABLES
from dsdb.sql.pg_catalog.postgres.not_null_rows import shown_not_nulls
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.collation import DEFAULT_NAME, built_in_collations
from dsdb.sql.types.sql_type import TEXT, SqlType
from dsdb.sql.types.type_ids import short_name

_OF_EVERY_VIEW = {"tables": ("VIEW", None, None, None, None, None, "NO", "NO", None), "views": (None, "NONE", *("NO",) * 5)}
"""The columns that follow the name."""


def information_rows(view: CatalogView, name: str) -> list[Row]:
    """Return the rows of one of these tables, for the objects that are shown."""
    width = len(INFORMATION_TABLES[name].columns)
    rows = [*(_TABLES[name](VisibleDatabase(view)) if name in _TABLES else ()), *_built_in_rows(view, name)]
    assert all(len(row) == width for row in rows), name
    return rows


def _built_in_rows(view: CatalogView, table: str) -> Iterator[Row]:
    """Yield the rows of `tables`, `views` or `columns` about the listed relations of pg_catalog and information_schema."""
    for relation in view.tables() if table == "columns" or table in _OF_EVERY_VIEW else ():
        if is_virtual(relation) and (schema := view.schema_name(relation)) != SYSTEM_SCHEMA:
            place = (view.database.name, schema, relation.name)
            yield from _built_in_columns(place, relation) if table == "columns" else [(*place, *_OF_EVERY_VIEW[table])]


def _built_in_columns(place: Row, relation: TableDescriptor) -> Iterator[Row]:
    for position, column in enumerate([each for each in relation.columns if not each.hidden], start=1):
        type_ = column.type
        yield (
            *(*place, column.name, position, None, "YES", "ARRAY" if type_.element is not None else type_.general_name),
            *(*type_.definition.sizes(type_), *(None,) * 10, place[0], PG_CATALOG, short_name(type_), None, None, None, None),
            *(str(position), "NO", "NO", None, None, None, None, None, "NO", "NEVER", None, "NO"),
        )


def _schemata(database: VisibleDatabase) -> Iterator[Row]:
    for name in sorted({*database.schemas, SYSTEM_SCHEMA, INFORMATION_SCHEMA, PG_CATALOG}):
        owner = database.role_name(database.schemas.get(name, ROOT_ID))
        yield (database.name, name, owner, None, None, None, None)


def _tables(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        if not table.is_materialized:
            schema = database.catalog.schema_by_id(table.schema_id) if table.schema_id else None
            is_temporary = schema is not None and schema.is_temporary
            kind = "VIEW" if table.query is not None else "LOCAL TEMPORARY" if is_temporary else "BASE TABLE"
            is_insertable = any(writable_columns(table, database.catalog) or [table.query is None])
            yield (*database.place(table), kind, None, None, None, None, None, yes_or_no(is_insertable), "NO", None)


def _views(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        if table.query is not None and not table.is_materialized:
            definition = f"{database.display.query(table)};" if database.access.owns(table.owner_id) else None
            option = (check_option_of(table.parameters) or "none").upper()
            is_writable = yes_or_no(any(writable_columns(table, database.catalog) or ()))
            by_triggers = [yes_or_no(replaces_writes(table.triggers, command)) for command in (UPDATE, DELETE, INSERT)]
            yield (*database.place(table), definition, option, is_writable, is_writable, *by_triggers)


def _triggers(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        orders = Counter[tuple[str, str, bool]]()
        for trigger in table.triggers:
            is_shown = trigger.condition is not None and database.access.owns(table.owner_id)
            condition = database.display.trigger_condition(table, trigger) if is_shown else None
            for command in [each for each in trigger.commands if each != TRUNCATE]:
                orders[kind := (command, trigger.timing, trigger.is_row)] += 1
                yield (
                    *(*database.of_table(table, trigger.name), command.upper(), *database.place(table), orders[kind], condition),
                    *(action_text(trigger, database.display), "ROW" if trigger.is_row else "STATEMENT", trigger.timing),
                    *(trigger.old_table, trigger.new_table, None, None, None),
                )


def _triggered_columns(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        for trigger in table.triggers:
            for column_id in trigger.update_columns:
                yield (*database.of_table(table, trigger.name), *database.place(table), table.column_by_id(column_id).name)


def _columns(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        if table.is_materialized:
            continue
        writable = writable_columns(table, database.catalog)
        columns = with_root_identities(table, database.catalog, database.view.postgres).columns
        for position, column in enumerate((column for column in columns if not column.hidden), start=1):
            domain = next(iter(domains_of(column.type, database.catalog)), None)
            data_type, place, short = type_names(database, column.type if domain is None else domain.base)
            is_nullable = not column.is_required and (domain is None or not domain.is_required)
            generated = None if column.generated is None else database.display.expression(column.generated, table)
            yield (
                *(*database.place(table), column.name, position, _default(column, table, database), yes_or_no(is_nullable)),
                *(data_type, *_sizes(column.type)),
                *(None, None, None, *_collation_place(database, column.type)),
                *((None,) * 3 if domain is None else _domain_place(database, domain)),
                *(database.name, place, short, None, None, None, None, str(position), "NO"),
                *_identity(column, database.catalog),
                *("NEVER" if generated is None else "ALWAYS", generated, yes_or_no(writable is not None and writable[position - 1])),
            )


def _domain_place(database: VisibleDatabase, domain: DomainDescriptor, name: str | None = None) -> tuple[str, str, str]:
    """Return the catalogue, schema and name of a domain, or of one of its constraints."""
    schema = database.catalog.schema_by_id(domain.schema_id)
    return database.name, PUBLIC_SCHEMA if schema is None else schema.name, name or domain.name


def _listed_domains(database: VisibleDatabase) -> list[DomainDescriptor]:
    return database.view.members(DomainDescriptor) if database.view.lists_non_relations else []


def _domains(database: VisibleDatabase) -> Iterator[Row]:
    for domain in _listed_domains(database):
        (data_type, place, short), sizes = type_names(database, domain.base), _sizes(domain.base)
        default = None if domain.default is None else database.display.of_domain(domain.default, domain.base)
        described = (data_type, *sizes[:2], None, None, None, *_collation_place(database, domain.base), *sizes[2:], default)
        yield (*_domain_place(database, domain), *described, database.name, place, short, None, None, None, None, "1")


def _collation_place(database: VisibleDatabase, type_: SqlType) -> Row:
    if (found := type_.named_collation) is None:
        return (None,) * 3
    own = database.catalog.member(found.collation_id)
    return (database.name, PG_CATALOG, found.name) if own is None else (database.name, database.display.names.schema_of(own), own.name)


def _collations(database: VisibleDatabase) -> Iterator[Row]:
    own = [each.collation for each in database.view.members(CollationDescriptor)]
    yield (database.name, PG_CATALOG, DEFAULT_NAME, "NO PAD")
    yield from ((*_collation_place(database, TEXT.with_collation(each)), "NO PAD") for each in (*built_in_collations(), *own))


def _domain_constraints(database: VisibleDatabase) -> Iterator[Row]:
    for domain in _listed_domains(database):
        for check in (*domain.checks, *_domain_not_null(database, domain)):
            yield (*_domain_place(database, domain, check.name), *_domain_place(database, domain), "NO", "NO")


def _domain_not_null(database: VisibleDatabase, domain: DomainDescriptor) -> list[DomainCheck]:
    return [domain.not_null] if database.view.postgres.names_not_null and domain.not_null is not None else []


def _domain_types(database: VisibleDatabase) -> Iterator[Row]:
    for domain in _listed_domains(database):
        if database.access.owns(domain.owner_id):
            yield (database.name, *type_names(database, domain.base)[1:], *_domain_place(database, domain))


def _typed_columns(database: VisibleDatabase) -> Iterator[tuple[TableDescriptor, ColumnDescriptor, DomainDescriptor | None]]:
    """Yield each visible column, with its table and its domain."""
    for table in database.tables:
        for column in table.columns:
            if not column.hidden and not table.is_materialized:
                yield table, column, next(iter(domains_of(column.type, database.catalog)), None)


def _column_domains(database: VisibleDatabase) -> Iterator[Row]:
    for table, column, domain in _typed_columns(database):
        if domain is not None and database.access.owns(domain.owner_id):
            yield (*_domain_place(database, domain), *database.place(table), column.name)


def _column_types(database: VisibleDatabase) -> Iterator[Row]:
    for table, column, domain in _typed_columns(database):
        yield (
            database.name,
            *type_names(database, column.type if domain is None else domain.base)[1:],
            *database.place(table),
            column.name,
        )


def _listed_composites(database: VisibleDatabase) -> list[CompositeDescriptor]:
    return [each for each in database.view.members(CompositeDescriptor) if database.access.rights(each) & Right.USAGE]


def _composite_types(database: VisibleDatabase) -> Iterator[Row]:
    for composite in _listed_composites(database):
        yield (database.name, schema_name(database.catalog, composite), composite.name, "STRUCTURED", "YES", *(None,) * 24)


def _attributes(database: VisibleDatabase) -> Iterator[Row]:
    for composite in _listed_composites(database):
        for position, (name, type_) in enumerate(zip(composite.names, composite.types), start=1):
            (data_type, place, short), sizes = type_names(database, type_), _sizes(type_)
            is_required = any(domain.is_required for domain in domains_of(type_, database.catalog)[:1])
            yield (
                *(
                    database.name,
                    schema_name(database.catalog, composite),
                    composite.name,
                    name,
                    position,
                    None,
                    yes_or_no(not is_required),
                ),
                *(data_type, *sizes[:2], *(None,) * 6, *sizes[2:]),
                *(database.name, place, short, None, None, None, None, str(position), "NO"),
            )


def _element_types(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        for position, column in enumerate((column for column in table.columns if not column.hidden), start=1):
            if column.type.element is not None and column.type.domain is None and not table.is_materialized:
                data_type, place, short = type_names(database, column.type.element)
                own = (*database.place(table), "TABLE", str(position), data_type)
                yield (*own, *(None,) * 15, database.name, place, short, None, None, None, None, f"a{position}")


def _default(column: ColumnDescriptor, table: TableDescriptor, database: VisibleDatabase) -> str | None:
    return database.display.default(column, table) if column.identity is None or column.identity.is_default else None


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
    return ("YES", generation, *map(str, numbers), yes_or_no(sequence.is_cyclic))


def _listed_sequences(database: VisibleDatabase) -> Iterator[SequenceDescriptor]:
    """Yield the sequences, without those of identity columns."""
    for sequence in database.sequences:
        _, column = owner_of(database.catalog, sequence)
        identity = None if column is None else column.identity
        if identity is None or identity.sequence_id != sequence.sequence_id or (identity.is_default and not (column and column.hidden)):
            yield sequence


def _sequences(database: VisibleDatabase) -> Iterator[Row]:
    for sequence in _listed_sequences(database):
        type_ = type_of_sequence(database.catalog, sequence)
        numbers = (sequence.start, sequence.minimum, sequence.maximum, sequence.increment)
        yield (
            *database.place(sequence),
            str(type_),
            type_.definition.sizes(type_).precision,
            2,
            0,
            *map(str, numbers),
            yes_or_no(sequence.is_cyclic),
        )


def _table_constraints(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        found: list[tuple[str, str, IndexDescriptor | None, ForeignKeyDescriptor | None]]
        found = [(index.name, "PRIMARY KEY" if index is table.declared_key else "UNIQUE", index, None) for index in _unique_keys(table)]
        found += [(check.name, "CHECK", None, None) for check in _checks(table)]
        found += [(key.name, "FOREIGN KEY", None, key) for key in table.foreign_keys]
        found += [(each.name, "CHECK", None, None) for each in shown_not_nulls(database.view, table)]
        ignored = {each.name for each in table.row_constraints if not each.is_enforced}
        for name, kind, index, key in found:
            timed = key or index
            deferred = (yes_or_no(timed is not None and timed.is_deferrable), yes_or_no(timed is not None and timed.is_deferred))
            distinct = yes_or_no(index.nulls_distinct) if index is not None and kind == "UNIQUE" else None
            yield (*database.of_table(table, name), *database.place(table), kind, *deferred, yes_or_no(name not in ignored), distinct)


def _checks(table: TableDescriptor) -> list[CheckDescriptor]:
    """Return the CHECK constraints, without those that stand for a NOT NULL that a schema change is adding."""
    return [check for check in table.checks if check.not_null is None]


def _unique_keys(table: TableDescriptor) -> Iterator[IndexDescriptor]:
    """Yield the indexes of PRIMARY KEY and UNIQUE constraints."""
    if table.query is None and not table.has_hidden_key(table.primary):
        yield table.primary
    yield from (index for index in table.indexes if index.is_constraint and index.refuses_duplicates and index.state is IndexState.PUBLIC)


def _key_column_usage(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        for index in _unique_keys(table):
            for position, part in enumerate(index.columns, start=1):
                name = table.column_by_id(part.column_id).name
                yield (*database.of_table(table, index.name), *database.place(table), name, position, None)
        for key in table.foreign_keys:
            parent = database.catalog.table_by_id(key.parent_id)
            unique = None if parent is None else _parent_key(parent, key)
            places = {} if unique is None else {part.column_id: at for at, part in enumerate(unique.columns, start=1)}
            for position, (column, other) in enumerate(zip(key.columns, key.parent_columns), start=1):
                name = table.column_by_id(column).name
                yield (*database.of_table(table, key.name), *database.place(table), name, position, places.get(other))


def _parent_key(parent: TableDescriptor, key: ForeignKeyDescriptor) -> IndexDescriptor | None:
    """Return the unique index that a foreign key refers to."""
    wanted = set(key.parent_columns)
    return next((index for index in _unique_keys(parent) if {part.column_id for part in index.columns} == wanted), None)


def _referential_constraints(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        for key in table.foreign_keys:
            parent = database.catalog.table_by_id(key.parent_id)
            unique = None if parent is None else _parent_key(parent, key)
            target = (None, None, None) if parent is None or unique is None else database.of_table(parent, unique.name)
            match = "FULL" if key.is_full else "NONE"
            yield (*database.of_table(table, key.name), *target, match, key.on_update.value, key.on_delete.value)


def _constraint_column_usage(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        for index in _unique_keys(table):
            for name in _in_order(table, [part.column_id for part in index.columns]):
                yield (*database.place(table), name, *database.of_table(table, index.name))
        for each in shown_not_nulls(database.view, table):
            yield (*database.place(table), each.column.name, *database.of_table(table, each.name))
        for check in _checks(table):
            used = columns_in(check.expression)
            for name in [column.name for column in table.columns if column.name in used]:
                yield (*database.place(table), name, *database.of_table(table, check.name))
        for key in table.foreign_keys:
            parent = database.catalog.table_by_id(key.parent_id)
            if parent is not None:
                for name in _in_order(parent, key.parent_columns):
                    yield (*database.place(parent), name, *database.of_table(table, key.name))


def _in_order(table: TableDescriptor, column_ids: Collection[int]) -> list[str]:
    """Return the names of some columns in the table's order.  PostgreSQL gives that order, and clients rely on it without ORDER BY."""
    return [column.name for column in table.columns if column.column_id in column_ids]


def _generating_columns(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        for column in table.columns if database.access.owns(table.owner_id) else ():
            if column.generated is not None and not column.hidden:
                yield from ((*database.place(table), name, column.name) for name in sorted(columns_in(column.generated)))


def _described_types(database: VisibleDatabase) -> Iterator[Row]:
    """Yield the places that have a type, by the dtd_identifier that other tables give them."""
    yield from ((*row[:3], "USER-DEFINED TYPE", str(row[4])) for row in _attributes(database))
    yield from ((*row[:3], "TABLE", str(row[4])) for row in _columns(database))
    yield from ((*_domain_place(database, domain), "DOMAIN", "1") for domain in _listed_domains(database))
    for routine in database.view.members(RoutineDescriptor):
        if database.access.rights(routine) & Right.EXECUTE:
            place = (database.name, schema_name(database.catalog, routine), specific_name(routine), "ROUTINE")
            yield from ((*place, str(position)) for position in range(1, len(routine.arguments) + 1))
            yield (*place, None if routine.is_procedure else "0")


def _constraint_table_usage(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        for name in [index.name for index in _unique_keys(table)]:
            yield (*database.place(table), *database.of_table(table, name))
        for key in table.foreign_keys:
            parent = database.catalog.table_by_id(key.parent_id)
            if parent is not None:
                yield (*database.place(parent), *database.of_table(table, key.name))


def _check_constraints(database: VisibleDatabase) -> Iterator[Row]:
    def shown(definition: str) -> str:
        return definition.removesuffix(" NOT VALID")[1:-1] if database.view.postgres.has_newer_catalog else definition

    for domain in _listed_domains(database):
        for each in domain.checks:
            yield (*_domain_place(database, domain, each.name), shown(check_text(domain, each, database.display).removeprefix("CHECK ")))
        for each in _domain_not_null(database, domain):
            yield (*_domain_place(database, domain, each.name), each.expression)
    for table in database.tables:
        for found in shown_not_nulls(database.view, table):
            yield (*database.of_table(table, found.name), f"{found.column.name} IS NOT NULL")
        for check in _checks(table):
            clause = database.display.expression(check.expression, table)
            yield (*database.of_table(table, check.name), shown(f"({clause}){'' if check.is_valid else ' NOT VALID'}"))


def _view_tables(database: VisibleDatabase) -> Iterator[Row]:
    for relation in database.tables:
        for table_id in dict.fromkeys(reference.table_id for reference in relation.references):
            if (table := database.catalog.table_by_id(table_id)) is not None and not relation.is_materialized:
                yield (*database.place(relation), *database.place(table))


def _view_columns(database: VisibleDatabase) -> Iterator[Row]:
    for relation in database.tables:
        used = {(reference.table_id, column_id) for reference in relation.references for column_id, _ in reference.columns}
        for table_id, column_id in () if relation.is_materialized else sorted(used):
            if (table := database.catalog.table_by_id(table_id)) is not None and database.access.owns(table.owner_id):
                yield (*database.place(relation), *database.place(table), table.column_by_id(column_id).name)


def _called_routines(database: VisibleDatabase, text: str) -> Iterator[Row]:
    """Yield the catalogue, schema and specific name of each routine that a stored text calls and the user owns."""
    for routine in filter(None, map(database.catalog.routine_by_id, sorted(set(ids_in(text))))):
        if database.access.owns(routine.owner_id):
            yield (database.name, schema_name(database.catalog, routine), specific_name(routine))


def _view_routines(database: VisibleDatabase) -> Iterator[Row]:
    for relation in database.tables:
        if relation.query is not None and not relation.is_materialized:
            yield from ((*database.place(relation), *called) for called in _called_routines(database, relation.query))


def _check_routines(database: VisibleDatabase) -> Iterator[Row]:
    checks = [
        (_domain_place(database, domain, each.name), each.expression) for domain in _listed_domains(database) for each in domain.checks
    ]
    checks += [(database.of_table(table, each.name), each.expression) for table in database.tables for each in _checks(table)]
    return ((*place, *called) for place, text in checks for called in _called_routines(database, text))


_TABLES: dict[str, Callable[[VisibleDatabase], Iterator[Row]]] = {
    **RIGHTS_TABLES,
    "attributes": _attributes,
    "character_sets": lambda database: iter([(None, None, "UTF8", "UCS", "UTF8", database.name, None, None)]),
    "check_constraint_routine_usage": _check_routines,
    "check_constraints": _check_constraints,
    "collation_character_set_applicability": lambda database: ((*row[:3], None, None, "UTF8") for row in _collations(database)),
    "collations": _collations,
    "column_column_usage": _generating_columns,
    "column_domain_usage": _column_domains,
    "column_udt_usage": _column_types,
    "columns": _columns,
    "constraint_column_usage": _constraint_column_usage,
    "constraint_table_usage": _constraint_table_usage,
    "data_type_privileges": _described_types,
    "domain_constraints": _domain_constraints,
    "domain_udt_usage": _domain_types,
    "domains": _domains,
    "element_types": _element_types,
    "information_schema_catalog_name": lambda database: iter([(database.name,)]),
    "key_column_usage": _key_column_usage,
    "referential_constraints": _referential_constraints,
    "schemata": _schemata,
    "sequences": _sequences,
    "table_constraints": _table_constraints,
    "tables": _tables,
    "triggered_update_columns": _triggered_columns,
    "triggers": _triggers,
    "user_defined_types": _composite_types,
    "view_column_usage": _view_columns,
    "view_routine_usage": _view_routines,
    "view_table_usage": _view_tables,
    "views": _views,
}
