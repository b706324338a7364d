"""Casts: their kind of object, and CREATE CAST.

Invariants:
- Only the owner of one of its types creates, drops or comments on a cast.  Built-in types belong to superusers.

Not here: DROP and COMMENT ON (`dsdb.sql.ddl.generic`); using a cast (`dsdb.sql.bind.scalars.routines.casts`).
"""

from typing import Any, Self

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.routines import find_routine, named_type
from dsdb.sql.bind.scalars.routines.polymorphism import actual_types, is_polymorphic
from dsdb.sql.bind.scalars.routines.references import find_function, is_passed_as, referenced_routine
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.aggregates import FunctionReference
from dsdb.sql.catalog.code.casts import CAST_NAME, CastDescriptor
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.ddl.core.objects import MemberObject, Place, place_of
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.routines.text import routine_name, type_text
from dsdb.sql.errors import (
    DependentObjectsError,
    DuplicateObjectError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidObjectDefinitionError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.casts import CreateCastStatement
from dsdb.sql.session.commands.administration import check_superuser
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import BOOL, CASTS, INT, RECORD, TEXT, VARCHAR, SqlType
from dsdb.sql.types.type_ids import entry_of

_STORED_AS_TEXT = ("text", "varchar", "citext", "json", "xml")
_TEXT_CASTS = frozenset(
    [(other, text) for other in ("bool", "cidr", "inet", "xml") for text in ("text", "varchar", "bpchar")]
    + [("text", "xml"), ("varchar", "xml"), ("bpchar", "xml"), ("text", "regclass"), ("varchar", "regclass")]
)
"""The casts through the text form that PostgreSQL has in pg_cast."""


class UserCast(MemberObject[CastDescriptor]):
    """A cast that a user has created."""

    WORDS = ("CAST",)
    DESCRIPTOR = CastDescriptor
    LISTED_IN = "pg_cast"
    DUMPED_AS = "cast"

    def __init__(self, place: Place, desc: CastDescriptor) -> None:
        super().__init__(place, desc)
        self.schema_id = self.owner_id = None

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self:
        """Find one.  Raises UndefinedObjectError, DependentObjectsError."""
        wanted = cls(place, _between(name, place))
        if (found := next(filter(wanted.desc.clashes_with, place.names.casts()), None)) is None:
            if _is_built_in(wanted.desc):
                raise DependentObjectsError(f"cannot drop {wanted.description} because it is required by the database system")
            raise UndefinedObjectError(f"cast from type {' to type '.join(wanted.type_names)} does not exist")
        return cls(place, found)

    @property
    def type_names(self) -> list[str]:
        """The names of its source and its target."""
        return [type_text(each, self.place.names) for each in (self.desc.source, self.desc.target)]

    @property
    def description(self) -> str:
        """Its types."""
        return f"cast from {' to '.join(self.type_names)}"

    def named(self, *, is_qualified: bool) -> str:
        """Return its types as SQL."""
        return f"({' AS '.join(self.type_names)})"

    def definition(self) -> str:
        """Return CREATE CAST."""
        desc, names = self.desc, self.place.names
        if desc.function is None:
            method = "WITHOUT FUNCTION" if desc.is_binary else "WITH INOUT"
        elif (routine := referenced_routine(desc.function, names)) is not None:
            method = f"WITH FUNCTION {routine_name(routine, names)}"
        else:
            method = f"WITH FUNCTION {PG_CATALOG}.{quoted_name(desc.function.built_in_name)}({self.type_names[0]})"
        return f"CREATE {self.sql_name()} {method}{'' if desc.context is CastContext.EXPLICIT else f' AS {desc.context.name}'}"

    def check_owner(self, access: Access) -> None:
        """Check that the user owns one of its types."""
        catalog = self.place.catalog
        for number in map(id_of_type, (self.desc.source, self.desc.target)):
            held = catalog.member(number) or catalog.table_by_id(number)
            owner_id = self.place.database.owner_of_type(number) if held is None else held.owner_id
            if access.role.is_superuser or (owner_id is not None and access.owns(owner_id)):
                return
        raise InsufficientPrivilegeError(f"must be owner of type {' or type '.join(self.type_names)}")

    def change(self, editor: CatalogEditor, **fields: Any) -> None:
        """Store it, after `check_owner`.  The owner and the schema in its descriptor mean nothing."""
        super().change(editor, **fields)
        editor.excused.add(self.stored_in)


def _types_in(name: ObjectName, names: Names) -> list[SqlType]:
    return [named_type(each.type, names) for each in name.arguments or ()]


def _between(name: ObjectName, place: Place) -> CastDescriptor:
    source, target = _types_in(name, place.names)
    database_id = place.database.database_id
    return CastDescriptor(cast_id=0, database_id=database_id, name=CAST_NAME, source=source, target=target, context=CastContext.EXPLICIT)


def _is_built_in(cast: CastDescriptor) -> bool:
    """Tell whether the types have a cast of their own, and not just one through text or of their items."""
    source, target = cast.source, cast.target
    is_own = (source.name, target.name) in CASTS or (source.is_text and target.is_text)
    is_own = is_own or (not id_of_type(source) and not id_of_type(target) and (entry_of(source).name, entry_of(target).name) in _TEXT_CASTS)
    return is_own and source.domain is None and target.domain is None and cast_context(source, target) is not None


def plan_create_cast(statement: CreateCastStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE CAST."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        place, access = place_of(editor.catalog, binder.session), Access(editor.catalog, binder.session.current_user)
        new = UserCast(place, msgspec.structs.replace(_between(statement.name, place), cast_id=await editor.new_id()))
        desc, notices = new.desc, list[Notice]()
        for side, type_ in (("source", desc.source), ("target", desc.target)):
            if type_.is_pseudo or type_.is_unknown or type_ == RECORD:
                raise WrongObjectTypeError(f"{side} data type {type_} is a pseudo-type")
            if type_.domain is not None:
                notices.append(Notice(f"cast will be ignored because the {side} data type is a domain", "42809", "WARNING"))
        new.check_owner(access)
        function = None if statement.function is None else _checked_function(statement.function, desc, place.names, access)
        if statement.is_binary:
            _check_binary(desc, access)
        if desc.converts(desc.target, desc.source):
            raise InvalidObjectDefinitionError("source data type and target data type are the same")
        if _is_built_in(desc) or any(map(desc.clashes_with, place.names.casts())):
            raise DuplicateObjectError(f"cast from type {' to type '.join(new.type_names)} already exists")
        new.change(editor, function=function, is_binary=statement.is_binary, context=statement.context)
        return tuple(notices[:1])

    return DdlPlan(statement.tag, edit)


def _checked_function(name: ObjectName, cast: CastDescriptor, names: Names, access: Access) -> FunctionReference:
    names.check_usage(name.parts, access)
    if names.routines(name.parts):
        routine = find_routine(name, names)
        if routine.noun != "function" or routine.returns_set:
            raise InvalidObjectDefinitionError(
                f"cast function must {'not return a set' if routine.returns_set else 'be a normal function'}"
            )
        reference, inputs, result = FunctionReference(routine_id=routine.routine_id), [each.type for each in routine.inputs], routine.result
    else:
        inputs = [cast.source] if name.arguments is None else _types_in(name, names)
        reference, result, _ = find_function(name.parts, [cast.source if is_polymorphic(each) else each for each in inputs], names, access)
        if len(inputs) > 1:
            raise FeatureNotSupportedError("a built-in cast function must take one argument")
    if not inputs or inputs[1:] not in ([], [INT], [INT, BOOL]):
        raise InvalidObjectDefinitionError("cast function must take a value, and optionally an integer and a boolean")
    if not _is_passed(cast.source, inputs[0]):
        raise InvalidObjectDefinitionError("argument of cast function must match or be binary-coercible from source data type")
    if not _is_passed(result, cast.target):
        raise InvalidObjectDefinitionError("return data type of cast function must match or be binary-coercible to target data type")
    return reference


def _is_passed(given: SqlType, wanted: SqlType) -> bool:
    if is_polymorphic(wanted):
        return actual_types([wanted], [given]) is not None
    return is_passed_as(given, wanted) or (given, wanted) == (TEXT, VARCHAR)


def _check_binary(cast: CastDescriptor, access: Access) -> None:
    check_superuser(access, "create a cast WITHOUT FUNCTION")
    source, target = entry_of(cast.source), entry_of(cast.target)
    if any(id_of_type(each) or each.is_array for each in (cast.source, cast.target)) or source.size != target.size:
        raise InvalidObjectDefinitionError("source and target data types are not physically compatible")
    if source.name not in _STORED_AS_TEXT or target.name not in _STORED_AS_TEXT:
        message = f"a cast WITHOUT FUNCTION is supported only between {', '.join(_STORED_AS_TEXT)}"
        raise FeatureNotSupportedError(message, detail="dsdb does not have PostgreSQL's bytes of other values.", hint="Give it a function.")
