"""Range types: their kind of object, and CREATE TYPE … AS RANGE, which also creates the multirange type.

Not here: DROP, COMMENT ON, RENAME TO, SET SCHEMA and OWNER TO (`dsdb.sql.ddl.generic`).
"""

from collections.abc import Iterator

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.domains import qualified_type
from dsdb.sql.bind.definitions.stored_texts import without_path
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.code.range_types import RangeTypeDescriptor, declared_subtype
from dsdb.sql.catalog.options.operator_classes import ordering_class
from dsdb.sql.catalog.rights import Access
from dsdb.sql.ddl.core.new_objects import names_for_new
from dsdb.sql.ddl.core.objects import INTERNAL, Dependency, place_of
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.types.objects import MemberType, check_type_is_free
from dsdb.sql.errors import (
    DatatypeMismatchError,
    DependentObjectsError,
    DuplicateObjectError,
    FeatureNotSupportedError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.schema.user_types import CreateRangeType
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import cut_name, generated_name, quoted_name
from dsdb.sql.types.builtin.ranges import family_of
from dsdb.sql.types.sql_type import RangeName, SqlType, plain_type


class RangeType(MemberType[RangeTypeDescriptor]):
    """A range type, or its multirange, which is a part of it."""

    DESCRIPTOR = RangeTypeDescriptor

    def definition(self) -> str | None:
        """Return CREATE TYPE for a range."""
        if self.desc.is_multirange:
            return None
        multirange = qualified_type(family_of(self.desc.defined_type).multiple, without_path(self.place.names))
        subtype = declared_subtype(self.desc.subtype, self.place.database.locale)
        parts = () if subtype.named_collation is None else without_path(self.place.names).collation_parts(subtype.named_collation)
        collation = f", collation = {'.'.join(map(quoted_name, parts))}" if parts else ""
        return f"CREATE {self.sql_name()} AS RANGE (subtype = {subtype}, multirange_type_name = {multirange}{collation})"

    def needs(self) -> Iterator[Dependency]:
        """Yield its schema, and the range of a multirange.  A range creates its multirange, so it needs the schema of that too."""
        yield from super().needs()
        if self.desc.is_multirange:
            yield Dependency(self.desc.other.type_id, INTERNAL)
        elif self.desc.other.schema_id != self.desc.schema_id:
            yield Dependency(self.desc.other.schema_id or self.desc.database_id)

    @property
    def _other(self) -> "RangeType":
        found = self.place.catalog.member(self.desc.other.type_id)
        assert isinstance(found, RangeTypeDescriptor), self.desc
        return RangeType(self.place, found)

    def check_may_drop(self, access: Access) -> None:
        """Also refuse a multirange.  Raises DependentObjectsError."""
        super().check_may_drop(access)
        if self.desc.is_multirange:
            whole = self._other.description
            raise DependentObjectsError(
                f"cannot drop {self.description} because {whole} requires it", hint=f"You can drop {whole} instead."
            )

    def set_owner(self, editor: CatalogEditor, owner_id: int) -> None:
        """Change the owner of both, so that DROP OWNED reaches both."""
        for each in (self, self._other):
            MemberType.set_owner(each, editor, owner_id)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it, also in the other of the two."""
        self._other.change(editor, other=RangeName(self.desc.type_id, name, schema_id or 0))
        super().relocate(editor, name, schema_id)


def plan_range_type(statement: CreateRangeType, binder: StatementBinder) -> DdlPlan:
    """Plan the statement."""

    async def new_name(parts: TableName, editor: CatalogEditor) -> RangeName:
        schema = (await names_for_new(parts, editor, binder.session)).new_place(parts)
        schema_id = 0 if schema is None else schema.schema_id
        check_type_is_free(parts[-1], schema_id, place_of(editor.catalog, binder.session))
        return RangeName(await editor.new_id(), parts[-1], schema_id)

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        *path, name = statement.name
        subtype = _subtype(statement, binder.for_catalog(editor.catalog))
        default = (*path, cut_name(name.replace("range", "multirange", 1)) if "range" in name else generated_name(name, "", "multirange"))
        single, multiple = await new_name(statement.name, editor), await new_name(statement.multirange or default, editor)
        if (single.name, single.schema_id) == (multiple.name, multiple.schema_id):
            raise DuplicateObjectError(f'type "{name}" already exists')
        for own, other in ((single, multiple), (multiple, single)):
            editor.put(
                RangeTypeDescriptor(
                    database_id=binder.database.database_id,
                    type_id=own.type_id,
                    name=own.name,
                    schema_id=own.schema_id,
                    subtype=subtype,
                    other=other,
                    is_multirange=own is multiple,
                )
            )
        return ()

    return DdlPlan(statement.tag, edit)


def _subtype(statement: CreateRangeType, binder: StatementBinder) -> SqlType:
    """Return the type of the bounds.  A range stores their texts, so it must be a type whose texts never change.  Raises SqlErrors."""
    written = plain_type(binder.type_named(statement.subtype))
    if written.is_pseudo:
        raise DatatypeMismatchError(f"range subtype cannot be {written}")
    if id_of_type(written) or written.is_array or written.subtype or written.definition.is_padded:
        raise FeatureNotSupportedError(f"a range of {written} is not supported", hint="Use a built-in type of single values.")
    if (ordering := ordering_class(written)) is None:
        raise UndefinedObjectError(f'data type {written} has no default operator class for access method "btree"')
    if statement.operator_class not in ("", ordering.name):
        raise FeatureNotSupportedError(f"a range of {written} only supports the operator class {ordering.name}")
    if statement.collation and not written.is_text:
        raise WrongObjectTypeError("range collation specified but subtype does not support collation")
    collation = binder.names.collation(statement.collation) if statement.collation else None
    if collation is None and written.is_text and binder.database.locale is not None:
        collation = binder.database.locale.of_values
    return written.plain.with_collation(collation)
