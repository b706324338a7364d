"""Functions, procedures and aggregates: their kind of object, CREATE [OR REPLACE], and ALTER of their options.

    bind the signature ▸ put the routine into the transaction's draft ▸ its language checks the body, which may call the routine itself

Invariants:
- OR REPLACE keeps the id, the owner, the grants and the comment, and all that callers rely on: the result, names of inputs, defaults.

Not here: DROP, COMMENT ON, RENAME TO, SET SCHEMA and OWNER TO (`dsdb.sql.ddl.generic`).
"""

from collections.abc import Sequence
from typing import Self

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.aggregates import bind_aggregate
from dsdb.sql.bind.definitions.deparse.display import Display
from dsdb.sql.bind.definitions.routines import bind_signature, find_routine, named_type
from dsdb.sql.bind.definitions.standard_bodies import with_stored_body
from dsdb.sql.bind.stored.expression_printer import Style
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.named_types import with_each_type
from dsdb.sql.catalog.code.routines import DEFAULT_ROWS, INTERNAL_LANGUAGE, LANGUAGE_OIDS, RoutineDescriptor, type_key, without_fixed_types
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import PUBLIC_ID, Grant, Right
from dsdb.sql.ddl.core.new_objects import names_for_new
from dsdb.sql.ddl.core.objects import MemberObject, Place
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.routines.text import create_aggregate_text, create_routine_text, routine_name
from dsdb.sql.errors import (
    DuplicateFunctionError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidFunctionDefinitionError,
    InvalidParameterError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.object_names import ObjectName, TypeOfColumn
from dsdb.sql.parse.schema.aggregates import CreateAggregateStatement
from dsdb.sql.parse.schema.routines import AlterRoutineStatement, CreateRoutineStatement, RoutineOptions
from dsdb.sql.parse.session.settings import SetStatement
from dsdb.sql.routines.invoke import language_named
from dsdb.sql.routines.python.trust import trust
from dsdb.sql.session.commands.settings import check_may_set
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.session.state.session_state import SessionState, changeable_setting
from dsdb.sql.text.backslash_strings import STANDARD_STRINGS

_replace = msgspec.structs.replace


class Routine(MemberObject[RoutineDescriptor]):
    """A function, a procedure or an aggregate."""

    WORDS = ("FUNCTION", "PROCEDURE", "ROUTINE", "AGGREGATE")
    DESCRIPTOR = RoutineDescriptor
    LISTED_IN = "pg_proc"
    DUMPED_AS = "routine"
    COLUMN_USE = "by a function or procedure"
    FIRST_GRANTS = (Grant(PUBLIC_ID, Right.EXECUTE),)

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self:
        """Find a routine by its signature.  Raises UndefinedFunctionError, and other SqlErrors."""
        return cls(place, find_routine(name, place.names))

    @property
    def is_visible(self) -> bool:
        """Whether its signature finds it without a schema."""
        return self.desc in self.place.names.routines((self.name,))

    @property
    def description(self) -> str:
        """Its signature.  PostgreSQL calls procedures functions here."""
        return f"function {routine_name(self.desc, self.place.names)}"

    def sql_name(self, *, for_grant: bool = False) -> str:
        """Return its kind and signature."""
        name = routine_name(self.desc, self.place.names)
        if self.desc.aggregate is None:
            return f"{self.noun.upper()} {name}"
        return f"FUNCTION {name}" if for_grant else f"AGGREGATE {name if self.desc.arguments else name.removesuffix(')') + '*)'}"

    def definition(self) -> str:
        """Return CREATE FUNCTION, CREATE PROCEDURE or CREATE AGGREGATE."""
        desc, display = self.desc, Display(self.place.names, Style.POSTGRES, session=self.place.session)
        return create_routine_text(desc, display, is_for_dump=True) if desc.aggregate is None else create_aggregate_text(desc, display)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it."""
        if any(map(self.desc.clashes_with, editor.catalog.routines(self.desc.database_id, schema_id or 0, name))):
            types = ", ".join([str(argument.type) for argument in self.desc.inputs])
            raise DuplicateFunctionError(f'function {name}({types}) already exists in schema "{self.place.schema_name(schema_id or 0)}"')
        self.change(editor, name=name, schema_id=schema_id)


class CreateRoutinePlan(DdlPlan):
    """A planned CREATE FUNCTION or PROCEDURE."""

    def __init__(self, statement: CreateRoutineStatement, binder: StatementBinder) -> None:
        super().__init__(statement.tag, self._create)
        self._statement = statement
        self._binder = binder
        self._routine_id = 0

    async def run(self, execution: Execution) -> Result:
        """Create the routine in the draft of a transaction, so that others see it only if its body passes."""
        result = await super().run(execution)
        routine = execution.catalog.routine_by_id(self._routine_id)
        assert routine is not None, "just created"
        if routine.is_standard_body or execution.session.settings["check_function_bodies"] == "on":
            await language_named(routine.language).check(routine, execution)
        return result

    async def _create(self, execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        statement, session = self._statement, self._binder.session
        names = await names_for_new(statement.name, editor, session)
        schema, binder = names.new_place(statement.name), self._binder.for_catalog(editor.catalog)
        language, body = _language_and_body(statement)
        binder.access.check_language(language, binder.database)
        arguments, result = bind_signature(statement, binder)
        new = RoutineDescriptor(
            routine_id=0,
            database_id=names.database_id,
            schema_id=0 if schema is None else schema.schema_id,
            name=statement.name[-1],
            arguments=arguments,
            result=result,
            language=language,
            body=body,
            returns_set=statement.returns_set,
            is_procedure=statement.is_procedure,
            is_standard_body=statement.standard_body is not None,
            is_return_body=statement.is_return_body,
            rows=DEFAULT_ROWS if statement.returns_set else 0.0,
        )
        assert isinstance(session, SessionState), "statements run in sessions"
        new = _with_options(new, statement.options, session, binder.access)
        if not new.is_standard_body:
            strings = dict(new.settings).get(STANDARD_STRINGS, session.settings[STANDARD_STRINGS])
            rules = session.settings.string_rules._replace(is_standard=strings != "off")
            new = msgspec.structs.replace(new, body=rules.converted_body(body, language))
        old = _same_signature(new, editor)
        if old is not None and old == with_each_type(old, without_fixed_types):
            new = with_each_type(new, without_fixed_types)
        new = with_stored_body(new, binder) if new.is_standard_body else new
        new = await _with_routine_id(new, editor, binder.access, or_replace=statement.or_replace)
        await trust(new, execution)
        editor.put(new)
        self._routine_id = new.routine_id
        types = [*[argument.type for argument in statement.arguments], statement.result]
        written = [each for each in types if isinstance(each, TypeOfColumn)]
        return tuple([Notice(f"type reference {each} converted to {named_type(each, names)}") for each in written])


def _same_signature(new: RoutineDescriptor, editor: CatalogEditor) -> RoutineDescriptor | None:
    return next(filter(new.clashes_with, editor.catalog.routines(new.database_id, new.schema_id, new.name)), None)


async def _with_routine_id(new: RoutineDescriptor, editor: CatalogEditor, access: Access, *, or_replace: bool) -> RoutineDescriptor:
    """Give a new routine an id, or that and the rights of the one that it replaces.  Raises SqlErrors."""
    old = _same_signature(new, editor)
    if old is None:
        return _replace(new, routine_id=await editor.new_id())
    if not or_replace:
        raise DuplicateFunctionError(f'function "{new.name}" already exists with same argument types')
    access.check_owner(old)
    check_replacement(old, new)
    return _replace(new, **{field: getattr(old, field) for field in ("routine_id", "owner_id", "grants", "comment", "is_temporary")})


def check_is_no_aggregate(routine: RoutineDescriptor, hint: str | None = None) -> None:
    """Refuse an aggregate in a statement for plain functions.  Raises WrongObjectTypeError."""
    if routine.aggregate is not None:
        raise WrongObjectTypeError(f'"{routine.name}" is an aggregate function', hint=hint)


def _language_and_body(statement: CreateRoutineStatement) -> tuple[str, str]:
    fields = statement.options.fields
    language: str | None = fields.get("language", None if statement.standard_body is None else "sql")
    texts: tuple[str, ...] = fields.get("body", ())
    if language is None:
        raise InvalidFunctionDefinitionError("no language specified")
    check_language(language)
    if statement.standard_body is None and not texts:
        raise InvalidFunctionDefinitionError("no function body specified")
    if statement.standard_body is not None and texts:
        raise InvalidFunctionDefinitionError("duplicate function body specified")
    if statement.standard_body is not None and language != "sql":
        raise InvalidFunctionDefinitionError("inline SQL function body only valid for language SQL")
    if len(texts) > 1:
        raise InvalidFunctionDefinitionError(f'only one AS item needed for language "{language}"')
    return language, texts[0] if texts else ";\n".join(statement.standard_body or ())


def check_language(language: str) -> None:
    """Check that routines can be written in a language.  Raises UndefinedObjectError, FeatureNotSupportedError."""
    if language in ("c", "internal"):
        raise FeatureNotSupportedError(f'language "{language}" is not supported', hint="Write the routine in SQL, PL/pgSQL or Python.")
    if language not in LANGUAGE_OIDS:
        raise UndefinedObjectError(f'language "{language}" does not exist', hint="There are sql, plpgsql, plpython3u and plpyarrow.")


def _with_options(routine: RoutineDescriptor, options: RoutineOptions, session: SessionState, access: Access) -> RoutineDescriptor:
    if routine.is_procedure:
        options.check_for_procedure()
    fields = {name: value for name, value in options.fields.items() if name not in ("language", "body")}
    if fields.get("is_leakproof") and not access.role.is_superuser:
        raise InsufficientPrivilegeError("only superuser can define a leakproof function")
    if "rows" in fields and not routine.returns_set:
        raise InvalidParameterError("ROWS is not applicable when function does not return a set")
    for clause in options.settings:
        if clause.value is not None or clause.is_current:
            check_may_set(clause.name, access.role)
    return _replace(routine, settings=_with_settings(routine.settings, options.settings, session), **fields)


def _with_settings(known: Sequence[tuple[str, str]], clauses: Sequence[SetStatement], session: SessionState) -> tuple[tuple[str, str], ...]:
    settings = dict(known)
    for clause in clauses:
        name = clause.name.lower()
        value = session.setting(name) if clause.is_current else clause.value
        if value is not None:
            changeable_setting(clause.name).checked(name, value)
            settings[name] = value
        elif name == "all":
            settings.clear()
        else:
            settings.pop(name, None)
    return tuple(settings.items())


def check_replacement(old: RoutineDescriptor, new: RoutineDescriptor) -> None:
    """Check that all calls of a routine stay valid.  Raises WrongObjectTypeError, InvalidFunctionDefinitionError."""
    if old.noun != new.noun:
        noun = f"a {old.noun}" if old.aggregate is None else "an aggregate function"
        raise WrongObjectTypeError("cannot change routine kind", detail=f'"{old.name}" is {noun}.')
    hint = f"Use DROP {old.noun.upper()} {old.signature} first."
    if (type_key(old.result), old.returns_set) != (type_key(new.result), new.returns_set):
        what = "whether a procedure has output parameters" if old.is_procedure else "return type of existing function"
        raise InvalidFunctionDefinitionError(f"cannot change {what}", hint=hint)
    if old.result != new.result:
        detail = "Row type defined by OUT parameters is different."
        raise InvalidFunctionDefinitionError("cannot change return type of existing function", detail=detail, hint=hint)
    for before, after in zip(old.inputs, new.inputs):
        if before.name and before.name != after.name:
            raise InvalidFunctionDefinitionError(f'cannot change name of input parameter "{before.name}"', hint=hint)
    if any(before.default is not None and after.default is None for before, after in zip(old.inputs, new.inputs)):
        raise InvalidFunctionDefinitionError("cannot remove parameter defaults from existing function", hint=hint)


def plan_alter_routine(statement: AlterRoutineStatement, binder: StatementBinder) -> DdlPlan:
    """Plan ALTER of a routine's options."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        present = binder.for_catalog(editor.catalog)
        routine = find_routine(statement.name, present.names)
        present.access.check_schema(routine)
        present.access.check_owner(routine)
        check_is_no_aggregate(routine)
        editor.put(_with_options(routine, statement.options, execution.session, present.access))
        return ()

    return DdlPlan(statement.tag, edit)


def plan_create_aggregate(statement: CreateAggregateStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE AGGREGATE."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        names = await names_for_new(statement.name, editor, binder.session)
        schema, present = names.new_place(statement.name), binder.for_catalog(editor.catalog)
        new = RoutineDescriptor(
            routine_id=0,
            database_id=names.database_id,
            schema_id=0 if schema is None else schema.schema_id,
            name=statement.name[-1],
            language=INTERNAL_LANGUAGE,
            body="",
            volatility="i",
            cost=1.0,
            **bind_aggregate(statement, present)._asdict(),
        )
        editor.put(await _with_routine_id(new, editor, present.access, or_replace=statement.or_replace))
        return ()

    return DdlPlan(statement.tag, edit)
