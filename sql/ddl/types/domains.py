"""Domains and their constraints: their kinds of objects, CREATE DOMAIN and ALTER DOMAIN.

    a constraint becomes valid:   the domain and all tables that store it get new versions ▸ their rows are checked ▸ COMMIT

That runs in one transaction.  Its commit puts a barrier on these tables, and transactions that wrote to their older versions fail
(`dsdb.sql.catalog.compatibility`).

Invariants:
- No committed value of a column violates NOT NULL or a valid constraint of its domain.

Not here: DROP, COMMENT ON, RENAME TO, SET SCHEMA and OWNER TO (`dsdb.sql.ddl.generic`).
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Self

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.domains import changed_domain, create_domain_text, means_not_null, new_domain, unchecked_constraint_texts
from dsdb.sql.bind.definitions.stored_texts import without_path
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.domains import DomainCheck, DomainDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import domain_check_oids, not_null_oid
from dsdb.sql.catalog.object_index import tables_with_type
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.catalog.stored.domain_defaults import domains_of
from dsdb.sql.catalog.stored.needed_ids import needed_ids
from dsdb.sql.catalog.stored.texts import ids_in
from dsdb.sql.ddl.core.new_objects import names_for_new
from dsdb.sql.ddl.core.objects import AUTOMATIC, Address, CatalogObject, Dependency, Place, renew_types
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.tables.online.chunks import TxnBlockChunks
from dsdb.sql.ddl.tables.online.table_work import TableWork
from dsdb.sql.ddl.types.objects import MemberType
from dsdb.sql.errors import (
    CheckViolationError,
    DuplicateObjectError,
    FeatureNotSupportedError,
    NotNullViolationError,
    UndefinedObjectError,
    WrongObjectTypeError,
    concerning,
)
from dsdb.sql.ir.scalars import TESTED
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.schema.domains import AddCheck, ChangeCheck, DomainStatement, SetRequired
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Datum

_replace = msgspec.structs.replace


class Domain(MemberType[DomainDescriptor]):
    """A domain."""

    WORDS = ("TYPE", "DOMAIN")
    DESCRIPTOR = DomainDescriptor

    def sql_name(self, *, for_grant: bool = False) -> str:
        """Return its kind and name."""
        return f"DOMAIN {self.named(is_qualified=bool(self.schema_id))}"

    def definition(self) -> str:
        """Return CREATE DOMAIN."""
        return create_domain_text(self.desc, without_path(self.place.names))

    def later_statements(self) -> Iterator[str]:
        """Yield its constraints that are NOT VALID."""
        yield from unchecked_constraint_texts(self.desc, without_path(self.place.names))

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it.  Its NOT NULL keeps its name."""
        session, not_null = self.place.session, self.desc.not_null
        if not_null and name != self.name and session and session.settings.postgres.names_not_null:
            self.change(editor, not_null_name=not_null.name)
        super().relocate(editor, name, schema_id)

    def comment_statements(self) -> Iterator[str]:
        """Yield the statements for its comment, and those of its constraints."""
        yield from super().comment_statements()
        for oid, check in domain_check_oids(self.desc):
            yield from DomainConstraint(self, oid, check).comment_statements()
        if (not_null := self.desc.not_null) is not None:
            yield from DomainConstraint(self, not_null_oid(self.desc.type_id), not_null).comment_statements()

    def needs(self) -> Iterator[Dependency]:
        """Yield its schema, its base and what its default names.  It outlives what its constraints name."""
        return iter((*CatalogObject.needs(self), *map(Dependency, needed_ids(msgspec.structs.replace(self.desc, checks=())))))


class DomainConstraint(CatalogObject):
    """A CHECK constraint of a domain."""

    noun = "constraint"

    def __init__(self, domain: Domain, oid: int, check: DomainCheck) -> None:
        self.domain, self.oid, self.check = domain, oid, check
        self.place, self.stored_in, self.name, self.comment = domain.place, domain.stored_in, check.name, check.comment

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List those of all domains."""
        return [cls(domain, oid, check) for domain in Domain.every(place) for oid, check in domain_check_oids(domain.desc)]

    @property
    def key(self) -> tuple[object, ...]:
        """Its domain and name."""
        return (DomainConstraint, self.domain.object_id, self.name)

    @property
    def address(self) -> Address:
        """Its row of pg_constraint."""
        return Address("pg_constraint", self.oid)

    @property
    def description(self) -> str:
        """Its name."""
        return f"constraint {self.name}"

    def sql_name(self, *, for_grant: bool = False) -> str:
        """Return its name and that of its domain."""
        return f"CONSTRAINT {quoted_name(self.name)} ON {self.domain.sql_name()}"

    def needs(self) -> Iterator[Dependency]:
        """Yield its domain, and all that its expression names."""
        return iter((Dependency(self.domain.object_id, AUTOMATIC), *map(Dependency, sorted(ids_in(self.check.expression)))))

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it from its domain."""
        if (domain := editor.current(self.domain.desc)) is not None:
            editor.put(msgspec.structs.replace(domain, checks=tuple([each for each in domain.checks if each.name != self.name])))


class DomainPlan(DdlPlan):
    """A planned statement about a domain."""

    def __init__(self, statement: DomainStatement, binder: StatementBinder) -> None:
        super().__init__(statement.tag, self._alter if statement.base is None else self._create)
        self._statement = statement
        self._binder = binder

    async def run(self, execution: Execution) -> Result:
        """Change the catalogue, and check the stored values if the domain gets a valid constraint."""
        if not validates_values(self._statement):
            return await super().run(execution)
        old = find_domain(self._statement.name, self._binder.for_catalog(execution.catalog).names)
        result = await super().run(execution)
        binder = self._binder.for_catalog(execution.catalog)
        new = find_domain(self._statement.name, binder.names)
        if new.validations != old.validations:
            for table, positions in _stored_columns(new, execution.catalog):
                self.is_writing = True
                await _validate(table, positions, new, _newly_valid(old, new), binder, execution)
        return result

    async def _create(self, execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        statement = self._statement
        names = await names_for_new(statement.name, editor, self._binder.session)
        schema, name, binder = names.new_place(statement.name), statement.name[-1], self._binder.for_catalog(editor.catalog)
        if names.type((PUBLIC_SCHEMA if schema is None else schema.name, name)) is not None:
            raise DuplicateObjectError(f'type "{name}" already exists')
        domain = new_domain(name, 0 if schema is None else schema.schema_id, statement, binder)
        for action in statement.actions:
            domain = changed_domain(domain, action, binder)
        editor.put(_replace(domain, type_id=await editor.new_id()))
        return ()

    async def _alter(self, execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        binder, [action] = self._binder.for_catalog(editor.catalog), self._statement.actions
        old = find_domain(self._statement.name, binder.names)
        binder.access.check_schema(old)
        binder.access.check_owner(old)
        if (
            isinstance(action, ChangeCheck)
            and action.if_exists
            and old.check(action.name) is None
            and not means_not_null(action, old, binder)
        ):
            return (Notice(f'constraint "{action.name}" of domain "{".".join(self._statement.name)}" does not exist, skipping'),)
        new = changed_domain(old, action, binder)
        if _may_validate(action) and (_newly_valid(old, new) or new.is_required > old.is_required):
            editor.put(_replace(new, validations=old.validations + 1))
            renew_types(editor, old.database_id)
        else:
            editor.put(new)
        return ()


def find_domain(name: TableName, names: Names) -> DomainDescriptor:
    """Find a domain.  Raises UndefinedObjectError, WrongObjectTypeError."""
    found = names.type(name)
    if found is None:
        raise UndefinedObjectError(f'type "{".".join(name)}" does not exist')
    if found.domain is None:
        raise WrongObjectTypeError(f"{found} is not a domain")
    return domains_of(found, names.catalog)[0]


def validates_values(statement: DomainStatement) -> bool:
    """Tell whether a statement may give a domain a valid constraint, which the stored values must pass."""
    return statement.base is None and any(map(_may_validate, statement.actions))


def _may_validate(action: object) -> bool:
    if isinstance(action, ChangeCheck):
        return "is_valid" in (action.fields or ())
    return (isinstance(action, SetRequired) and action.is_required) or (isinstance(action, AddCheck) and action.is_valid)


def _newly_valid(old: DomainDescriptor, new: DomainDescriptor) -> DomainCheck | None:
    return next((check for check in new.checks if check.is_valid and check not in old.checks), None)


def _stored_columns(domain: DomainDescriptor, catalog: Catalog) -> list[tuple[TableDescriptor, list[int]]]:
    """Return the tables with the positions of their columns of a domain, or of one over it.  Raises FeatureNotSupportedError."""

    def is_domain(type_: SqlType) -> bool:
        return any(each.type_id == domain.type_id for each in domains_of(type_, catalog))

    def contains(type_: SqlType) -> bool:
        parts = (type_.element,) if type_.element is not None else () if type_.fields is None else type_.fields.types
        return any(is_domain(part) or contains(part) for part in parts)

    found = []
    for table in tables_with_type(catalog, domain.database_id, lambda type_: is_domain(type_) or contains(type_)):
        if not table.is_view or table.is_materialized:
            if (nested := next((column for column in table.columns if contains(column.type)), None)) is not None:
                raise FeatureNotSupportedError(f'cannot alter type "{domain.name}" because column "{table.name}.{nested.name}" uses it')
            found.append((table, [at for at, column in enumerate(table.columns) if is_domain(column.type)]))
    return [(table, positions) for table, positions in found if positions]


async def _validate(
    table: TableDescriptor,
    positions: Sequence[int],
    domain: DomainDescriptor,
    check: DomainCheck | None,
    binder: StatementBinder,
    execution: Execution,
) -> None:
    """Check some columns of all rows against a constraint, or with None against NOT NULL."""
    bound = None if check is None else binder.bind_domain_check(check.expression, domain.base)
    tests = [(at, None if bound is None else binder.compile(bound, {TESTED: at})) for at in positions]

    def check_row(row: Row, values: Sequence[Datum]) -> None:
        for at, holds in tests:
            if row[at] is None if holds is None else holds(row, values) is False:
                place = f'column "{table.columns[at].name}" of table "{table.name}" contains'
                error = (
                    NotNullViolationError(f"{place} null values")
                    if holds is None
                    else CheckViolationError(f"{place} values that violate the new constraint")
                )
                raise concerning(error, table, column=table.columns[at].name)

    await TableWork(table, binder, execution.services, TxnBlockChunks(execution)).check_rows(check_row, positions)
