"""SHOW CREATE DATABASE: the statements that make an equal database, in an order that works.  Dumps have them and the rows.

    setting ▸ schema ▸ type, routine ▸ sequence ▸ table ▸ [rows] ▸ position ▸ view ▸ default ▸ constraint ▸ trigger ▸ comment ▸ policy
            ▸ rights ▸ [commit] ▸ validation ▸ ttl

Invariants:
- Each object comes after its dependencies (`CreationOrder`), so types, routines, tables and views may alternate.
- Routines come as early as they can, because nobody knows which others their bodies call while rows are loaded.
- CREATE TABLE and CREATE DOMAIN leave out the parts that could depend on their object in turn, or read rows that are not there yet.
- Foreign keys come after all rows, so tables may refer to each other.  They are added NOT VALID, which reads no rows, and validated last.
- A default or a CHECK that names another relation or a routine comes after all tables and views, and so does OWNED BY.
- Triggers come after all rows, so they do not fire for them.
- Default privileges come after all objects, which must not get them.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain

import msgspec

from dsdb.scheduler import turn
from dsdb.sql.bind.context.session import current_database
from dsdb.sql.bind.definitions.deparse.constraint_text import constraints_of, relation_name
from dsdb.sql.bind.definitions.deparse.display import display_for_dumps
from dsdb.sql.bind.definitions.domains import later_domain_texts
from dsdb.sql.bind.definitions.row_ttl import ttl_parameters
from dsdb.sql.bind.definitions.stored_texts import without_path
from dsdb.sql.catalog.catalog import Catalog, key_of
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, DatabaseDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.large_objects import users_own
from dsdb.sql.catalog.options.storage_parameters import parameter_texts
from dsdb.sql.catalog.options.tablespaces import used_within
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.catalog.stored.needed_ids import needed_ids
from dsdb.sql.catalog.stored.texts import ids_in, routine_ids_in, texts_of
from dsdb.sql.catalog.temporary import has_temporary
from dsdb.sql.ddl.core.objects import CatalogObject, Place
from dsdb.sql.ddl.extensions import InstalledExtension
from dsdb.sql.ddl.graph import ObjectGraph
from dsdb.sql.ddl.roles.text import default_rights_texts, rights_texts
from dsdb.sql.ddl.routines.functions import Routine
from dsdb.sql.ddl.routines.operators import Operator
from dsdb.sql.ddl.schemas import PublicSchema
from dsdb.sql.ddl.sequences import SequenceObject
from dsdb.sql.ddl.tables.objects import Table
from dsdb.sql.ddl.tables.policies import policy_texts
from dsdb.sql.ddl.tables.rules import rule_texts
from dsdb.sql.ddl.tables.text import (
    attach_texts,
    comment_texts,
    create_table_text,
    create_view_text,
    declared_sequence,
    index_texts,
    inherit_texts,
    is_later,
    partial_index_texts,
    separate_sequences,
    target_texts,
)
from dsdb.sql.ddl.tables.triggers import trigger_texts
from dsdb.sql.ddl.tablespaces import Tablespace
from dsdb.sql.ddl.types.domains import Domain
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.session.commands.sequences import sequence_position
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import Row
from dsdb.sql.text.names import ALL_KEYWORDS, quoted_name, quoted_text, quoting
from dsdb.sql.types.sql_type import TEXT

STATEMENT_COLUMNS = [("object_type", TEXT), ("schema_name", TEXT), ("object_name", TEXT), ("create_statement", TEXT)]
_FOR_ALL = ("setting", "tablespace")
_replace = msgspec.structs.replace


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
    made |= {each.object for each in statements if each.kind == "statistics" and not made.isdisjoint(each.needs)}
    count = 0
    while count < len(made):
        count = len(made)
        made.update([name for statement in statements if statement.object in made for name in statement.needs])
    parts = ("position", "default", "constraint", "trigger", "rule", "comment", "policy", "rights", "validation", "ttl")
    return [each for each in statements if each.object in made or each.kind in _FOR_ALL or (each.kind in parts and _is_of(each, made))]


def _is_of(part: CreateStatement, made: Collection[str]) -> bool:
    """Tell whether all objects that a statement concerns are made."""
    concerned = [name for name in part.needs if not name.startswith("role ")]
    return bool(concerned) and all(name in made for name in concerned)


async def statement_rows(execution: Execution) -> list[Row]:
    """Return a row for each statement."""
    database = current_database(execution.catalog, execution.session)
    made = await create_statements(execution, _without_temporary(execution.catalog, database), database)
    return [(each.kind, each.schema, each.name or None, each.text) for each in made]


def _without_temporary(catalog: Catalog, database: DatabaseDescriptor) -> Catalog:
    """Return a session's catalogue without its temporary objects, which are no part of the database."""
    if catalog.temporary_schema_id is None:
        return catalog
    number = database.database_id
    desc = [*catalog.relations(number), *catalog.members(number), *catalog.schemas(number)]
    removals = {key_of(each): (each, None) for each in desc}
    return catalog.changed({key: change for key, change in removals.items() if has_temporary({key: change}, catalog)})


async def create_statements(
    execution: Execution, catalog: Catalog, database: DatabaseDescriptor, past: Transaction | None = None
) -> list[CreateStatement]:
    """Return all statements of a database, in order.

    past: reads the positions of sequences at its time, for their owner; None for the present ones, if the user may read them.
    """
    place = Place(catalog, database, Names(catalog, database.database_id, database.name, ()), execution.session)
    writer = _DumpWriter(place)
    made = await _with_turns(chain(writer.before_tables(), writer.created(writer.tables)))
    for sequence in writer.sequences:
        if past is None:
            execution.access.check(sequence.desc, Right.SELECT)
        last_value, is_called = await sequence_position(execution, sequence.desc, past)
        text = f"SELECT setval({quoted_text(relation_name(sequence.desc, catalog))}, {last_value}, {str(is_called).lower()})"
        made.append(_statement("position", sequence, text, [writer.creator(sequence)]))
    return [*made, *await _with_turns(writer.after_tables())]


async def _with_turns(statements: Iterable[CreateStatement]) -> list[CreateStatement]:
    found = []
    with quoting(ALL_KEYWORDS):
        for statement in statements:
            found.append(statement)
            await turn()
    return found


class _DumpWriter:
    """Writes the statements of one database."""

    def __init__(self, place: Place) -> None:
        self._place = place
        catalog = self._catalog = place.catalog
        stored = users_own(catalog, place.database.database_id, catalog.tables(place.database.database_id))
        self._tables = {table.table_id: _with_sorted_checks(table) for table in stored if table.query is None}
        self._declared = {
            sequence.sequence_id: table
            for table in self._tables.values()
            for each in table.columns
            if (sequence := declared_sequence(table, each, catalog))
        }
        self._order = CreationOrder(place, self._tables.values(), self._declared)
        self._hidden = {each.identity.sequence_id for table in stored for each in table.columns if each.hidden and each.identity}
        # The definitions of other operators create the shells that they name.
        self._hidden |= {each.object_id for each in Operator.every(place) if each.desc.function is None}
        self._objects = [each for each in self._order.graph.objects if each.object_id not in self._hidden]
        self.tables = [each for each in self._objects if each.object_id in self._tables]
        self.sequences = [each for each in self._objects if isinstance(each, SequenceObject)]
        self._of_extensions = {number: each for each in InstalledExtension.every(place) for number in each.desc.member_ids}
        """The extension of each member."""
        self._created: set[int] = set()
        self._unfinished: list[Domain] = []
        self._validations: list[CreateStatement] = []

    def creator(self, each: CatalogObject) -> CatalogObject:
        """Return the object whose statement creates one: for a part of a table, or a sequence that it declares, that table."""
        number = self._declared[each.object_id].table_id if each.object_id in self._declared else each.object_id or each.stored_in[1]
        return self._order.graph.by_id.get(number, each)  # nothing creates a language

    def before_tables(self) -> Iterator[CreateStatement]:
        """Yield the statements of all objects that need no table."""
        if any(isinstance(each, Routine) for each in self._objects):
            yield CreateStatement(kind="setting", schema=PUBLIC_SCHEMA, name="", text="SET check_function_bodies = off")
        used = used_within(self._place.database.database_id, self._catalog)
        for space in [each for each in Tablespace.every(self._place) if each.object_id in used]:
            yield CreateStatement(kind="tablespace", schema=PUBLIC_SCHEMA, name=space.name, text=space.definition())
        early = [each for each in self._objects if each.object_id and each.object_id not in self._declared]
        yield from self.created([each for each in early if not self._order.needs_table(each.object_id)])

    def created(self, objects: Iterable[CatalogObject]) -> Iterator[CreateStatement]:
        """Yield the statements that create some objects, and those that they need."""
        for each in self._order.with_needs(objects):
            if each.object_id in self._hidden:
                continue
            needs = self._needs(each)
            if (extension := self._of_extensions.get(each.object_id)) is not None:
                yield from self.created([extension])
                if each.object_id in self._tables:
                    # It has no effect, but a dump has the rows of the tables that it creates.
                    yield _statement("table", each, f"CREATE TABLE IF NOT EXISTS {each.named(is_qualified=True)} ()", [extension])
            elif each.object_id in self._tables:
                text = create_table_text(self._order.first_forms[each.object_id], self._catalog, is_first=True)
                yield _statement("table", each, text, needs)
            elif isinstance(each, Table):
                yield from self._view(each)
            elif isinstance(each, Domain) and (first := self._order.first_domains.get(each.object_id)) is not None:
                yield _statement(each.DUMPED_AS, each, Domain(each.place, first).definition(), needs)
                self._unfinished.append(each)
            elif (definition := each.definition()) is not None:
                yield _statement(each.DUMPED_AS, each, definition, needs)
            self._created.add(each.object_id)
            yield from self._finished_domains()

    def _finished_domains(self) -> Iterator[CreateStatement]:
        """Yield the rest of the domains whose needs are all made.  No later, because ALTER DOMAIN refuses a domain in stored arrays."""
        by_id = self._order.graph.by_id
        for domain in list(self._unfinished):
            needs = [self.creator(by_id[number]) for number in needed_ids(domain.desc) if number in by_id]
            if all(each.object_id in self._created for each in needs):
                self._unfinished.remove(domain)
                texts = later_domain_texts(domain.desc, self._order.first_domains[domain.object_id], without_path(self._place.names))
                yield from (_statement(domain.DUMPED_AS, domain, text, needs) for text in texts)

    def _needs(self, each: CatalogObject) -> list[CatalogObject]:
        """Return what an object needs, a table also for the parts that it gets later."""
        by_id, needs = self._order.graph.by_id, self._order.needs(each)
        if isinstance(each, SequenceObject):
            needs.append(by_id[each.schema_id or self._place.database.database_id])
        if isinstance(each, Table):
            later = [number for stored in texts_of(each.desc) for number in sorted(ids_in(stored.text))]
            later += [trigger.routine_id for trigger in each.desc.triggers]
            needs += [by_id[number] for number in later if isinstance(by_id.get(number), Routine | Operator)]
            needs += [by_id[sequence.sequence_id] for sequence, _ in separate_sequences(each.desc, self._catalog)]
        return [needed for needed in needs if not isinstance(needed, PublicSchema)]

    def _view(self, view: Table) -> Iterator[CreateStatement]:
        # REFRESH fills it after the commit, when its tables can be read as blocks.
        empty = msgspec.structs.replace(view.desc, is_populated=not view.desc.is_materialized)
        yield _statement("view", view, create_view_text(empty, self._catalog))
        indexes = [*index_texts(view.desc, self._catalog), *target_texts(view.desc, self._catalog)]
        yield from (_statement("view", view, text, [view]) for text in indexes)
        if view.desc.is_materialized and view.desc.is_populated:
            self._validations.append(_statement("validation", view, f"REFRESH {view.sql_name()}", [view]))

    def after_tables(self) -> Iterator[CreateStatement]:
        """Yield all statements that follow the rows."""
        yield from self.created([each for each in self._objects if each.object_id and each.object_id not in self._declared])
        own = [each for each in self.tables if each.object_id not in self._of_extensions]
        validations: list[CreateStatement] = []
        yield from self._defaults(own)
        for each in own:
            yield from self._constraints(each, validations)
        yield from (_statement("constraint", each, text, [each]) for each in self._objects for text in each.later_statements())
        yield from self._attachments()
        yield from self._triggers_and_rules()
        yield from self._comments()
        yield from self._policies(own)
        yield from self._rights()
        yield from (*validations, *self._validations)
        # Last, because the job deletes as the owner, and with all constraints and triggers.
        yield from self._row_ttls(own)

    def _defaults(self, tables: Sequence[CatalogObject]) -> Iterator[CreateStatement]:
        """Yield the defaults that CREATE TABLE has left out."""
        for each in tables:
            table, first = self._tables[each.object_id], self._order.first_forms[each.object_id]
            yield from (_statement("default", each, text, [each]) for text in _later_defaults(table, first, self._catalog))

    def _constraints(self, each: CatalogObject, validations: list[CreateStatement]) -> Iterator[CreateStatement]:
        """Yield the indexes and constraints that CREATE TABLE has left out.  validations: receives the statements that validate them."""
        catalog, table, first = self._catalog, self._tables[each.object_id], self._order.first_forms[each.object_id]
        indexes = [index for index in table.indexes if index.is_valid and index not in first.indexes]
        later = msgspec.structs.replace(table, indexes=tuple(indexes))
        yield from (_statement("constraint", each, text, [each]) for text in index_texts(later, catalog))
        for text, validation, parent_id in _later_constraints(table, first, catalog):
            needs = [each, self._order.graph.by_id[parent_id]] if parent_id else [each]
            yield _statement("constraint", each, text, needs)
            if validation is not None:
                validations.append(_statement("validation", each, validation, needs))
        yield from (_statement("constraint", each, text, [each]) for text in target_texts(later, catalog))

    def _triggers_and_rules(self) -> Iterator[CreateStatement]:
        """Yield those of parents first, because a partition may change how the triggers of its parent fire."""
        catalog = self._catalog
        holders = [each for each in self._objects if isinstance(each, Table) and each.object_id not in self._of_extensions]
        for each in sorted(holders, key=lambda each: len(catalog.ancestors(each.object_id))):
            yield from (_statement("trigger", each, text, [each]) for text in trigger_texts(each.desc, catalog))
            for rule in each.desc.rules:
                needs = [each] if rule.target is None else [each, self._order.graph.by_id[rule.target.table_id]]
                yield from (_statement("rule", each, text, needs) for text in rule_texts(each.desc, rule, catalog))

    def _policies(self, tables: Sequence[CatalogObject]) -> Iterator[CreateStatement]:
        for each in tables:
            for text, roles in policy_texts(self._tables[each.object_id], self._catalog):
                yield _statement("policy", each, text, [each], roles)

    def _row_ttls(self, tables: Sequence[CatalogObject]) -> Iterator[CreateStatement]:
        for each in tables:
            table = self._tables[each.object_id]
            if options := parameter_texts(ttl_parameters(table, self._catalog)):
                yield _statement("ttl", each, f"ALTER TABLE {relation_name(table, self._catalog)} SET ({', '.join(options)})", [each])

    def _attachments(self) -> Iterator[CreateStatement]:
        """Yield the statements that attach partitions, and then their indexes, from the leaves up."""
        catalog = self._catalog
        for each in self.tables:
            yield from (_statement("constraint", each, text, [each]) for text in attach_texts(self._tables[each.object_id], catalog))
            needs = [each, *[self._order.graph.by_id[number] for number in self._tables[each.object_id].inherits_from]]
            yield from (_statement("constraint", each, text, needs) for text in inherit_texts(self._tables[each.object_id], catalog))
        for each in sorted(self.tables, key=lambda each: -len(catalog.ancestors(each.object_id))):
            yield from (_statement("constraint", each, text, [each]) for text in partial_index_texts(self._tables[each.object_id], catalog))

    def _comments(self) -> Iterator[CreateStatement]:
        """Yield the comments.  That on the database is left out, because a dump loads under any name."""
        tables = [each for each in self._objects if isinstance(each, Table)]
        for table in sorted(tables, key=lambda each: each.object_id not in self._tables):
            desc = self._tables.get(table.object_id, table.desc)
            yield from (_statement("comment", table, text, [table]) for text in comment_texts(desc, self._catalog))
        for each in self._objects:
            for text in each.comment_statements() if each.DUMPED_AS not in ("", "policy", "trigger", "rule") else ():
                yield _statement("comment", each if each.object_id else self.creator(each), text, [self.creator(each)])

    def _rights(self) -> Iterator[CreateStatement]:
        for each in self._objects:
            installed = self._of_extensions.get(each.object_id)
            for role, text in rights_texts(each, None if installed is None else installed.extension):
                needs = [self.creator(each)] if each.schema_id is not None else []
                yield msgspec.structs.replace(_statement("rights", each, text, needs, filter(None, [role])), name="")
        for schema, roles, text in default_rights_texts(self._catalog, self._place.database):
            yield CreateStatement(kind="rights", schema=schema, name="", text=text, needs=tuple([f"role {name}" for name in roles]))


def _statement(
    kind: str, about: CatalogObject, text: str, needs: Iterable[CatalogObject] = (), roles: Iterable[str] = ()
) -> CreateStatement:
    needed = [*[f"{_kind(each)} {_schema(each)}.{each.name}" for each in needs], *[f"role {name}" for name in roles]]
    return CreateStatement(kind=kind, schema=_schema(about), name=about.name, text=text, needs=tuple(needed))


def _kind(each: CatalogObject) -> str:
    return each.DUMPED_AS or ("table" if each.noun == "table" else "view")


def _schema(each: CatalogObject) -> str:
    return each.name if each.schema_id is None else each.place.schema_name(each.schema_id)


def _with_sorted_checks(table: TableDescriptor) -> TableDescriptor:
    """Order checks by name, as pg_dump does.  A load adds some after the rows, and its result must give the same dump."""
    return msgspec.structs.replace(table, checks=tuple(sorted(table.checks, key=lambda check: check.name)))


def _later_defaults(table: TableDescriptor, first: TableDescriptor, catalog: Catalog) -> Iterator[str]:
    """Yield the statements for the defaults that the first form of a table lacks, and for the sequences that its columns own."""
    for column, before in zip(table.columns, first.columns):
        if column != before:
            default = display_for_dumps(catalog, table).default(column, table)
            yield f"ALTER TABLE {relation_name(table, catalog)} ALTER {quoted_name(column.name)} SET DEFAULT {default}"
    yield from (text for _, text in separate_sequences(table, catalog))


def _later_constraints(table: TableDescriptor, first: TableDescriptor, catalog: Catalog) -> Iterator[tuple[str, str | None, int]]:
    """Yield the statements that add constraints after the rows, each with the one that validates it, if it is valid, and its parent."""
    name = relation_name(table, catalog)
    parents = {key.name: key.parent_id for key in table.foreign_keys}
    later = {(each.kind, each.name) for each in constraints_of(first, catalog) if is_later(each)}
    for found in constraints_of(table, catalog):
        if (found.kind, found.name) in later:
            quoted = quoted_name(found.name)
            validation = f"ALTER TABLE {name} VALIDATE CONSTRAINT {quoted}" if found.is_valid else None
            yield f"ALTER TABLE {name} ADD CONSTRAINT {quoted} {found.definition} NOT VALID", validation, parents.get(found.name, 0)


class CreationOrder:
    """Orders the objects of a database.  declared: the tables whose CREATE TABLE makes a sequence, by the id of that."""

    def __init__(self, place: Place, tables: Iterable[TableDescriptor], declared: Mapping[int, TableDescriptor]) -> None:
        self._catalog, self._declared = place.catalog, declared
        self.graph = ObjectGraph(place)
        self._needs = self._needs_in(self.graph)
        self.first_forms = {table.table_id: self._first_form(table) for table in tables}
        """The tables as CREATE TABLE makes them, by id."""
        bare = {("table", number): _bare(table) for number, table in self.first_forms.items()}
        domains = [each for each in place.catalog.members(place.database.database_id) if isinstance(each, DomainDescriptor)]
        self.first_domains = {each.type_id: first for each in domains if (first := self._first_domain(each)) != each}
        """The domains that CREATE DOMAIN cannot make as a whole, as it makes them, by id."""
        catalog = place.catalog.with_objects({**bare, **{("domain", number): each for number, each in self.first_domains.items()}})
        self._first_needs = self._needs_in(ObjectGraph(place._replace(catalog=catalog)))
        self._made: set[int] = set()

    def _needs_in(self, graph: ObjectGraph) -> dict[int, list[int]]:
        """Return the ids of what each object needs, with its parts.  A sequence that a table declares stands for that table."""
        found: dict[int, list[int]] = {}
        for each in graph.objects:
            if each.DUMPED_AS not in ("sequence", "policy", "trigger", "rule", "ttl"):
                ids = [need.object_id for need in each.needs() if need.object_id in graph.by_id]
                found.setdefault(each.object_id or each.stored_in[1], []).extend(
                    self._declared[number].table_id if number in self._declared else number for number in ids
                )
        return found

    def needs(self, each: CatalogObject) -> list[CatalogObject]:
        """Return the objects that one needs to be created."""
        return [self.graph.by_id[number] for number in dict.fromkeys(self._first_needs.get(each.object_id, ())) if number != each.object_id]

    def needs_table(self, number: int) -> bool:
        """Tell whether the object with an id is a table or view, or needs one, directly or not."""
        return any(isinstance(self.graph.by_id.get(found), Table) for found in self._reached(number))

    def _reached(self, number: int) -> Iterator[int]:
        """Yield an id, and those of all objects that it needs, directly or not."""
        following, seen = [number], {number}
        while following:
            yield (found := following.pop())
            following += [needed for needed in self._needs.get(found, ()) if needed not in seen]
            seen.update(following)

    def _first_domain(self, domain: DomainDescriptor) -> DomainDescriptor:
        """Return a domain without the default and the constraints that need it in turn, such as by a function's argument."""

        def must_wait(text: str | None) -> bool:
            return any(domain.type_id in self._reached(number) for number in ids_in(text or ""))

        checks = tuple([check for check in domain.checks if not must_wait(check.expression)])
        return _replace(domain, default=None if must_wait(domain.default) else domain.default, checks=checks)

    def with_needs(self, objects: Iterable[CatalogObject]) -> Iterator[CatalogObject]:
        """Yield objects, each after those that it needs, except for those that an earlier call has yielded."""
        path: list[tuple[CatalogObject | None, Iterator[CatalogObject]]] = [(None, iter(objects))]
        while path:
            needed = next(path[-1][1], None)
            if needed is None:
                yield from filter(None, [path.pop()[0]])
            elif needed.object_id not in self._made:
                self._made.add(needed.object_id)
                path.append((needed, iter(self.needs(needed))))

    def _first_form(self, table: TableDescriptor) -> TableDescriptor:
        """Return a table without the defaults and checks that name relations or routines, and the indexes that need other tables."""
        catalog, declared = self._catalog, self._declared

        def must_wait(text: str | None) -> bool:
            return bool(routine_ids_in(text or "")) or any(self.needs_table(each) or each in declared for each in ids_in(text or ""))

        def column(each: ColumnDescriptor) -> ColumnDescriptor:
            is_borrowed = (
                each.identity is not None and each.identity.sequence_id in declared and not declared_sequence(table, each, catalog)
            )
            return _replace(each, default=None, identity=None) if not each.hidden and (is_borrowed or must_wait(each.default)) else each

        def is_first(index: IndexDescriptor) -> bool:
            ids = [number for text in (index.predicate, *[key.text for key in index.expressions]) for number in ids_in(text or "")]
            return index.is_valid and not any(catalog.member(number) and self.needs_table(number) for number in ids)

        checks = [_replace(each, is_valid=False) if must_wait(each.expression) else each for each in table.checks]
        columns, indexes = tuple(map(column, table.columns)), tuple(filter(is_first, table.indexes))
        return _replace(table, columns=columns, checks=tuple(checks), indexes=indexes)


def _bare(table: TableDescriptor) -> TableDescriptor:
    """Return the first form of a table without the constraints that CREATE TABLE leaves out."""
    columns = tuple([_replace(each, not_null=None) if each.nullable else each for each in table.columns])
    return _replace(table, columns=columns, foreign_keys=(), checks=tuple([check for check in table.checks if check.is_valid]))
