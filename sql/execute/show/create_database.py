"""SHOW CREATE DATABASE: the statements that make an equal database, in an order that works.  Dumps have them and the rows.

    schema ▸ sequence ▸ table ▸ [rows] ▸ position ▸ view ▸ default ▸ constraint ▸ comment ▸ policy ▸ rights ▸ [commit] ▸ validation

Invariants:
- Foreign keys come after all rows, so tables may refer to each other.  They are added NOT VALID, which reads no rows, and validated last.
- A default or a CHECK that names another relation comes after all tables and views, and so does OWNED BY.
- A view comes after those that it names.
- Default privileges come after all objects, which must not get them.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

import msgspec

from dsdb.sql.bind.definitions.sequence_text import create_sequence_text, declared_sequence, separate_sequences
from dsdb.sql.bind.definitions.table_text import comment_texts, constraints_of, create_table_text, index_texts, is_later, type_name
from dsdb.sql.bind.definitions.view_text import create_view_text, relation_name
from dsdb.sql.bind.statements.session import current_database
from dsdb.sql.bind.stored.showing import display_for_dumps
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import ColumnDescriptor, DatabaseDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, schema_name
from dsdb.sql.catalog.stored.texts import ids_in
from dsdb.sql.execute.sequences.show_sequences import owner_of
from dsdb.sql.execute.services import Execution
from dsdb.sql.execute.show.rights_text import default_rights_texts, policy_texts, rights_texts
from dsdb.sql.names import quoted_name, quoted_text
from dsdb.sql.ports import Transaction
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sql.types.sql_type import TEXT, SqlType, TypeName

STATEMENT_COLUMNS = [("object_type", TEXT), ("schema_name", TEXT), ("object_name", TEXT), ("create_statement", TEXT)]


class CreateStatement(msgspec.Struct, frozen=True, kw_only=True):
    """A statement that makes a part of a database.

    kind: as in the drawing above; needs: what must exist before it, as the kind and name of a statement (`table public.t`), or `role x`.
    """

    kind: str
    schema: str
    name: str
    text: str
    needs: tuple[str, ...] = ()

    @property
    def object(self) -> str:
        """How others name it in `needs`."""
        return f"{self.kind} {self.schema}.{self.name}"


def of_tables(statements: Sequence[CreateStatement], tables: Collection[str]) -> list[CreateStatement]:
    """Return the statements that make some tables (`public.t`) without the rest of their database, in the same order.

    A foreign key to a table that is not among them is left out, and so are views.
    """
    made = {f"table {name}" for name in tables}
    for statement in statements:
        if statement.object in made:
            made.update(statement.needs)
    # A type or sequence needs its schema.
    for statement in statements:
        if statement.object in made:
            made.update(statement.needs)
    parts = ("position", "default", "constraint", "comment", "policy", "rights", "validation")
    return [each for each in statements if each.object in made or (each.kind in parts and _is_of(each, made))]


def _is_of(part: CreateStatement, made: Collection[str]) -> bool:
    """Tell whether all objects that a statement concerns are made."""
    concerned = [name for name in part.needs if not name.startswith("role ")]
    return bool(concerned) and all(name in made for name in concerned)


async def statement_rows(execution: Execution) -> list[Row]:
    """Return a row for each statement."""
    database = current_database(execution.catalog, execution.session)
    made = await create_statements(execution, execution.catalog, database)
    return [(each.kind, each.schema, each.name or None, each.text) for each in made]


async def create_statements(
    execution: Execution, catalog: Catalog, database: DatabaseDescriptor, past: Transaction | None = None
) -> list[CreateStatement]:
    """Return all statements of a database, in order.

    past: reads the positions of sequences at its time, for their owner; None for the present ones, if the user may read them.
    """
    database_id = database.database_id
    tables = [_with_sorted_checks(table) for table in catalog.tables(database_id) if table.query is None]
    views = _in_order(catalog.views(database_id))
    made = [_schema(each.name) for each in catalog.schemas(database_id)]
    made += [_type(labels, catalog) for labels in database.types]
    hidden = {each.identity.sequence_id for table in catalog.tables(database_id) for each in table.columns if each.hidden and each.identity}
    declared = {
        sequence.sequence_id: table for table in tables for each in table.columns if (sequence := declared_sequence(table, each, catalog))
    }
    positions: list[CreateStatement] = []
    for sequence in catalog.sequences(database_id):
        if sequence.sequence_id in hidden:
            continue
        if sequence.sequence_id not in declared:
            made.append(_made("sequence", sequence, create_sequence_text(sequence, catalog), catalog, _needed_schema(sequence, catalog)))
        if past is None:
            execution.access.check(sequence, Right.SELECT)
        last_value, is_called = await execution.sequence_position(sequence, past)
        text = f"SELECT setval({quoted_text(relation_name(sequence, catalog))}, {last_value}, {str(is_called).lower()})"
        positions.append(_made("position", sequence, text, catalog, (_object(declared.get(sequence.sequence_id, sequence), catalog),)))
    firsts = [_first_form(table, declared, catalog) for table in tables]
    made += [_made("table", table, create_table_text(table, catalog, is_first=True), catalog, _needs(table, catalog)) for table in firsts]
    made += positions
    validations: list[CreateStatement] = []
    constraints: list[CreateStatement] = []
    for table, first in zip(tables, firsts):
        for text, validation, needs in _later_constraints(table, first, catalog):
            constraints.append(_made("constraint", table, text, catalog, needs))
            validations += [_made("validation", table, validation, catalog, needs)] if validation is not None else []
    for view in views:
        # REFRESH fills it after the commit, when its tables can be read as blocks.
        empty = msgspec.structs.replace(view, is_populated=not view.is_materialized)
        needs = (_object(view, catalog),)
        made.append(_made("view", view, create_view_text(empty, catalog), catalog))
        made += [_made("view", view, text, catalog, needs) for text in index_texts(view, catalog)]
        if view.is_materialized and view.is_populated:
            validations.append(_made("validation", view, f"REFRESH MATERIALIZED VIEW {relation_name(view, catalog)}", catalog, needs))
    for table, first in zip(tables, firsts):
        made += [_made("default", table, text, catalog, (_object(table, catalog),)) for text in _later_defaults(table, first, catalog)]
    made += constraints
    for table in (*tables, *views):
        needs = (_object(table, catalog),)
        made += [_made("comment", table, text, catalog, needs) for text in comment_texts(table, catalog)]
    made += _object_comments(catalog, database)
    for table in tables:
        for text, role_names in policy_texts(table, catalog):
            needs = (_object(table, catalog), *[f"role {name}" for name in role_names])
            made.append(_made("policy", table, text, catalog, needs))
    return [*made, *_rights(catalog, database), *validations]


def _object_comments(catalog: Catalog, database: DatabaseDescriptor) -> Iterator[CreateStatement]:
    """Yield the comments on schemas, types and sequences.  That on the database is left out, because a dump loads under any name."""
    schemas = [(PUBLIC_SCHEMA, database.public_comment), *((each.name, each.comment) for each in catalog.schemas(database.database_id))]
    found = [(_schema(name), f"SCHEMA {quoted_name(name)}", text) for name, text in schemas]
    texts = {each.type_id: each.text for each in database.type_comments}
    for labels in database.types:
        name = type_name(SqlType(TypeName.ENUM, labels=labels), catalog)
        found.append((_type(labels, catalog), f"TYPE {name}", texts.get(labels.type_id)))
    for sequence in catalog.sequences(database.database_id):
        found.append((_made("sequence", sequence, "", catalog), f"SEQUENCE {relation_name(sequence, catalog)}", sequence.comment))
    for made, what, text in found:
        if text is not None:
            yield msgspec.structs.replace(made, kind="comment", text=f"COMMENT ON {what} IS {quoted_text(text)}", needs=(made.object,))


def _rights(catalog: Catalog, database: DatabaseDescriptor) -> Iterator[CreateStatement]:
    for schema, relation, role, text in rights_texts(catalog, database):
        needs = [] if role is None else [f"role {role}"]
        if relation is not None:
            owner = owner_of(catalog, relation)[0] if isinstance(relation, SequenceDescriptor) else None
            needs.append(_object(owner or relation, catalog))
        yield CreateStatement(kind="rights", schema=schema, name="", text=text, needs=tuple(needs))
    for schema, roles, text in default_rights_texts(catalog, database):
        yield CreateStatement(kind="rights", schema=schema, name="", text=text, needs=tuple([f"role {name}" for name in roles]))


def _schema(name: str) -> CreateStatement:
    return CreateStatement(kind="schema", schema=name, name=name, text=f"CREATE SCHEMA {quoted_name(name)}")


def _type(labels: EnumLabels, catalog: Catalog) -> CreateStatement:
    schema = _type_schema(labels, catalog)
    name = type_name(SqlType(TypeName.ENUM, labels=labels), catalog)
    create = f"CREATE TYPE {name} AS ENUM ({', '.join(map(quoted_text, labels.labels))})"
    needs = () if schema == PUBLIC_SCHEMA else (f"schema {schema}.{schema}",)
    return CreateStatement(kind="type", schema=schema, name=labels.name, text=create, needs=needs)


def _type_schema(labels: EnumLabels, catalog: Catalog) -> str:
    schema = catalog.schema_by_id(labels.schema_id)
    return PUBLIC_SCHEMA if schema is None else schema.name


def _made(
    kind: str, relation: TableDescriptor | SequenceDescriptor, text: str, catalog: Catalog, needs: Iterable[str] = ()
) -> CreateStatement:
    return CreateStatement(kind=kind, schema=schema_name(catalog, relation), name=relation.name, text=text, needs=tuple(needs))


def _object(relation: TableDescriptor | SequenceDescriptor, catalog: Catalog) -> str:
    kind = "sequence" if isinstance(relation, SequenceDescriptor) else "table" if relation.query is None else "view"
    return f"{kind} {schema_name(catalog, relation)}.{relation.name}"


def _needed_schema(relation: TableDescriptor | SequenceDescriptor, catalog: Catalog) -> tuple[str, ...]:
    schema = schema_name(catalog, relation)
    return () if schema == PUBLIC_SCHEMA else (f"schema {schema}.{schema}",)


def _needs(table: TableDescriptor, catalog: Catalog) -> Iterator[str]:
    """Yield the schema, types and sequences that a table needs, except the sequences that it creates."""
    yield from _needed_schema(table, catalog)
    for column in table.columns:
        labels = (column.type.element or column.type).labels
        if labels is not None:
            yield f"type {_type_schema(labels, catalog)}.{labels.name}"
        sequence = None if column.identity is None else catalog.sequence_by_id(column.identity.sequence_id)
        if sequence is not None and not column.hidden and declared_sequence(table, column, catalog) is None:
            yield _object(sequence, catalog)
    yield from (_object(sequence, catalog) for sequence, _ in separate_sequences(table, catalog))


def _with_sorted_checks(table: TableDescriptor) -> TableDescriptor:
    """Order checks by name, as pg_dump does.  A load adds some after the rows, and its result must give the same dump."""
    return msgspec.structs.replace(table, checks=tuple(sorted(table.checks, key=lambda check: check.name)))


def _first_form(table: TableDescriptor, declared: Mapping[int, TableDescriptor], catalog: Catalog) -> TableDescriptor:
    """Return a table without what needs other relations.  declared: the sequences that CREATE TABLE makes, by id."""

    def names_relation(text: str | None) -> bool:
        return text is not None and any(catalog.table_by_id(each) or each in declared for each in ids_in(text))

    def column(each: ColumnDescriptor) -> ColumnDescriptor:
        is_borrowed = each.identity is not None and each.identity.sequence_id in declared and not declared_sequence(table, each, catalog)
        must_wait = not each.hidden and (is_borrowed or names_relation(each.default))
        return msgspec.structs.replace(each, default=None, identity=None) if must_wait else each

    checks = [msgspec.structs.replace(each, is_valid=False) if names_relation(each.expression) else each for each in table.checks]
    return msgspec.structs.replace(table, columns=tuple(map(column, table.columns)), checks=tuple(checks))


def _later_defaults(table: TableDescriptor, first: TableDescriptor, catalog: Catalog) -> Iterator[str]:
    """Yield the statements for the defaults that the first form of a table lacks, and for the sequences that its columns own."""
    for column, before in zip(table.columns, first.columns):
        if column != before:
            default = display_for_dumps(catalog, table).default(column, table)
            yield f"ALTER TABLE {relation_name(table, catalog)} ALTER {quoted_name(column.name)} SET DEFAULT {default}"
    yield from (text for _, text in separate_sequences(table, catalog))


def _later_constraints(
    table: TableDescriptor, first: TableDescriptor, catalog: Catalog
) -> Iterator[tuple[str, str | None, tuple[str, ...]]]:
    """Yield the statements that add constraints after the rows, each with the one that validates it, if it is valid, and its tables."""
    name = relation_name(table, catalog)
    parents = {key.name: catalog.table_by_id(key.parent_id) for key in table.foreign_keys}
    for found, before in zip(constraints_of(table, catalog), constraints_of(first, catalog)):
        if is_later(before):
            quoted = quoted_name(found.name)
            validation = f"ALTER TABLE {name} VALIDATE CONSTRAINT {quoted}" if found.is_valid else None
            needs = tuple([_object(each, catalog) for each in (table, parents.get(found.name)) if each is not None])
            yield f"ALTER TABLE {name} ADD CONSTRAINT {quoted} {found.definition} NOT VALID", validation, needs


def _in_order(views: Sequence[TableDescriptor]) -> list[TableDescriptor]:
    """Return views after those that they read."""
    by_id = {view.table_id: view for view in views}
    ordered: dict[int, TableDescriptor] = {}
    begun: set[int] = set()

    def add(view: TableDescriptor) -> None:
        begun.add(view.table_id)
        for number in (*[reference.table_id for reference in view.references], *sorted(ids_in(view.query or ""))):
            if number in by_id and number not in begun:
                add(by_id[number])
        ordered[view.table_id] = view

    for view in views:
        add(view)
    return list(ordered.values())
