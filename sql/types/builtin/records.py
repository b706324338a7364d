"""Rows as values: RECORD, composite types and the row types of tables.  Each form is made of the forms of the fields.

Not here: the text of a row (`record_format`), and its binary form, which names the oids of types (`dsdb.protocol.postgres.values`).
"""

from collections.abc import Callable
from typing import Any

from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.record_format import row_function, row_reader, row_writer, shape_of
from dsdb.sql.types.sql_type import Conversion, RowFields, SqlType, TypeDefinition, TypeName, define_types
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS, Formats
from dsdb.sql.types.text_format import text_reader, text_writer
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.composite_codec import encode_composite


class _Record(TypeDefinition):
    kind = Kind.ROW
    duckdb = "BLOB"
    is_pseudo = is_generic = True

    def describe(self, type_: SqlType) -> str:
        return quoted_name(type_.fields.name) if type_.fields is not None and type_.fields.type_id else self.sql_name

    def parse(self, text: str, type_: SqlType) -> Datum:
        return row_reader(type_, text_reader)(text)

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        return row_writer(type_, text_writer)

    def reader_in(self, type_: SqlType, formats: Formats) -> Callable[[str], Datum] | None:
        differs = type_.fields is not None and any(each.definition.reader_in(each, formats) for each in type_.fields.types)
        return row_reader(type_, lambda field: text_reader(field, formats)) if differs else None

    def writer_in(self, type_: SqlType, formats: Formats) -> Callable[[Any], str] | None:
        fields = type_.fields
        differs = formats != DEFAULT_FORMATS if fields is None else any(each.definition.writer_in(each, formats) for each in fields.types)
        return row_writer(type_, lambda field: text_writer(field, formats)) if differs else None

    def sort_key(self, type_: SqlType) -> Conversion | None:
        return row_function(type_, lambda field: field.definition.sort_key(field), _described_key if type_.fields is None else _key)

    def loader(self, type_: SqlType) -> Conversion | None:
        return row_function(type_, lambda field: field.definition.loader(field), lambda _, items: tuple(items))

    def duckdb_constant(self, value: Any, type_: SqlType) -> str:
        return f"unhex('{encode_composite(value).hex()}')"


def _key(_: RowFields, keys: list[Any]) -> tuple[Any, ...]:
    return tuple([(key is None, key) for key in keys])


def _described_key(fields: RowFields, keys: list[Any]) -> tuple[Any, ...]:
    """Return the key of a value of RECORD.  Other values may have other types in a field, so their shapes decide first."""
    return tuple([(True,) if key is None else (False, encode_composite(shape_of(type_)), key) for type_, key in zip(fields.types, keys)])


define_types(_Record(TypeName.RECORD, "record", "record 2249 2287 -1 P f d x 0 2290 2291 2402 2403"))
