"""CREATE TYPE … AS RANGE, which also creates the multirange type.

Not here: DROP, RENAME TO and the other statements that all kinds of objects share (`dsdb.sql.ddl.objects`).
"""

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.code.range_types import RangeTypeDescriptor
from dsdb.sql.catalog.options.operator_classes import ordering_class
from dsdb.sql.ddl.objects.graph import place_of
from dsdb.sql.ddl.objects.new_place import names_for_new
from dsdb.sql.ddl.objects.user_types import check_type_is_free
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan
from dsdb.sql.errors import (
    DatatypeMismatchError,
    DuplicateObjectError,
    FeatureNotSupportedError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.schema.user_types import CreateRangeType
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import cut_name, generated_name
from dsdb.sql.types.sql_type import RangeName, SqlType, plain_type


def plan_range_type(statement: CreateRangeType, binder: StatementBinder) -> DdlPlan:
    """Plan the statement."""

    async def new_name(parts: TableName, editor: CatalogEditor) -> RangeName:
        schema = (await names_for_new(parts, editor, binder.session)).new_place(parts)
        schema_id = 0 if schema is None else schema.schema_id
        check_type_is_free(parts[-1], schema_id, place_of(editor.catalog, binder.session))
        return RangeName(await editor.new_id(), parts[-1], schema_id)

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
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

    return DdlPlan(statement.tag, lambda _: edit)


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
    has_order = statement.collation in ("", "default") and binder.database.keyed(written.plain).collation is not None
    if has_order or statement.collation not in ("", "C", "POSIX", "default", "ucs_basic"):
        raise FeatureNotSupportedError('a range only supports the collation "C"', hint='Add collation = "C".')
    return written.plain
