"""Binds the columns and expressions of statistics objects, and copies them for LIKE."""

from collections.abc import Sequence
from functools import partial

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.default_names import default_name
from dsdb.sql.bind.definitions.expressions import key_type, stored_expression
from dsdb.sql.bind.definitions.like_clause import LikeSource
from dsdb.sql.bind.definitions.used_columns import columns_in, with_renamed_columns
from dsdb.sql.bind.scalars.row_values import has_json
from dsdb.sql.catalog.catalog import Catalog, schema_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.statistics_objects import STATISTICS_KINDS, StatisticsDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.condition_names import condition_error
from dsdb.sql.errors import DuplicateColumnError, FeatureNotSupportedError, InvalidObjectDefinitionError, SqlSyntaxError
from dsdb.sql.parse.schema.statistics_objects import CreateStatisticsStatement
from dsdb.sqlglot_copy import exp

KEYS_MAX = 8
"""As in PostgreSQL."""
_replace = msgspec.structs.replace


def bind_statistics(statement: CreateStatisticsStatement, table: TableDescriptor, binder: StatementBinder) -> StatisticsDescriptor:
    """Return a statistics object in the schema of its table, without a name and an id.  Raises SqlErrors."""
    if len(statement.keys) > KEYS_MAX:
        raise condition_error("too_many_columns", f"cannot have more than {KEYS_MAX} columns in statistics")
    keys = statement.keys
    texts = [stored_expression(key, Use.INDEX_KEY, table, binder) for key in keys]
    columns = tuple([key.name for key in keys if isinstance(key, exp.Column)])
    expressions = tuple([text for key, text in zip(keys, texts) if not isinstance(key, exp.Column)])
    if len(keys) == len(columns) == 1:
        raise InvalidObjectDefinitionError("extended statistics require at least 2 columns")
    for what, listed in (("column name", columns), ("expression", expressions)):
        if len(set(listed)) < len(listed):
            raise DuplicateColumnError(f"duplicate {what} in statistics definition")
    for type_ in [key_type(text, table, binder) for text in texts] if len(keys) > 1 else ():
        if has_json(type_):
            raise FeatureNotSupportedError(f"type {type_} cannot be used in statistics because it has no default btree operator class")
    return StatisticsDescriptor(
        statistics_id=0,
        database_id=table.database_id,
        name="",
        schema_id=table.schema_id,
        reference=_reference(table, columns, expressions),
        columns=columns,
        expressions=expressions,
        kinds=_kinds(statement),
    )


def _kinds(statement: CreateStatisticsStatement) -> tuple[str, ...]:
    for kind in statement.kinds:
        if kind not in STATISTICS_KINDS:
            raise SqlSyntaxError(f'unrecognized statistics kind "{kind}"')
        if len(statement.keys) == 1:
            raise FeatureNotSupportedError("when building statistics on a single expression, statistics kinds may not be specified")
    return () if len(statement.keys) == 1 else tuple([kind for kind in STATISTICS_KINDS if kind in statement.kinds or not statement.kinds])


def _reference(table: TableDescriptor, columns: Sequence[str], expressions: Sequence[str]) -> ViewReference:
    names = set(columns).union(*map(columns_in, expressions))
    used = tuple([(each.column_id, each.name) for each in table.columns if each.name in names])
    return ViewReference(table_id=table.table_id, schema="", name=table.name, columns=used)


def present_keys(desc: StatisticsDescriptor, table: TableDescriptor) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the columns, in the order of the table, and the expressions, both with the present names of the columns."""
    renamed = {name: table.column_by_id(number).name for number, name in desc.reference.columns}
    columns = tuple([new for old, new in renamed.items() if old in desc.columns])
    return columns, tuple([with_renamed_columns(text, renamed) for text in desc.expressions])


def statistics_on(table: TableDescriptor, catalog: Catalog, column_id: int | None = None) -> list[StatisticsDescriptor]:
    """Return the statistics objects of a table, or those that use one of its columns."""
    return [each for each in catalog.statistics_objects(table.table_id) if column_id in (None, *dict(each.reference.columns))]


def has_statistics(catalog: Catalog, schema_id: int, name: str) -> bool:
    """Tell whether a statistics object has a name.  schema_id: as of `Catalog.table`."""
    return any(isinstance(each, StatisticsDescriptor) for each in catalog.members_named(schema_id, name))


def with_default_name(desc: StatisticsDescriptor, catalog: Catalog) -> StatisticsDescriptor:
    """Give a new statistics object a free name."""
    words, is_taken = [*desc.columns, *["expr"] * len(desc.expressions)], partial(has_statistics, catalog, schema_of(desc))
    return _replace(desc, name=default_name(desc.reference.name, words, "stat", is_taken))


async def copy_statistics(source: LikeSource, table: TableDescriptor, editor: CatalogEditor) -> None:
    """Give a new table the statistics objects of another.  A temporary table gets none."""
    for old in () if table.schema_id == editor.catalog.temporary_schema_id else statistics_on(source.table, editor.catalog):
        columns, expressions = present_keys(old, source.table)
        new = StatisticsDescriptor(
            statistics_id=await editor.new_id(),
            database_id=table.database_id,
            name="",
            schema_id=table.schema_id,
            reference=_reference(table, columns, expressions),
            columns=columns,
            expressions=expressions,
            kinds=old.kinds,
            comment=old.comment if "comments" in source.options else None,
        )
        editor.put(with_default_name(new, editor.catalog.changed(editor.changes)))
