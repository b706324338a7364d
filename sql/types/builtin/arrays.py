"""Arrays of any shape (`dsdb.storage.arrays`), and the catalogue's vectors.  Each form is made of the forms of the items.

Not here: the binary form, which names the oid of the items' type (`dsdb.protocol.postgres.values`).
"""

from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.text.characters import split_at_blanks
from dsdb.sql.types.array_format import items_of_text, text_of_items
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.duckdb_operands import render_constant
from dsdb.sql.types.sql_type import INT2VECTOR, OIDVECTOR, Conversion, SqlType, TypeDefinition, TypeName, define_types
from dsdb.sql.types.styles.formats import Formats
from dsdb.storage.arrays import ShapedArray, from_wire, map_items, nested, shape_key
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.array_header import listed

_DUCKDB_FILLERS = {
    Kind.TEXT: "''",
    Kind.DATE: "'epoch'",
    Kind.TIME: "'00:00'",
    Kind.TIMESTAMP: "'epoch'",
    Kind.INTERVAL: "'0 days'",
    Kind.UUID: f"'{'0' * 32}'",
    **dict.fromkeys((Kind.BYTES, Kind.ROW), "unhex('90')"),
}
"""The fillers of headers (`array_header.FILLERS`) in DuckDB's SQL, where they are not 0."""


class _Array(TypeDefinition):
    kind = Kind.ARRAY
    is_generic = True

    def describe(self, type_: SqlType) -> str:
        return self.sql_name if type_.element is None else f"{type_.element}[]"

    def modifier(self, type_: SqlType) -> int:
        return _item(type_).definition.modifier(_item(type_))

    def parse(self, text: str, type_: SqlType) -> Datum:
        item = _item(type_)
        definition = item.definition
        return map_items(lambda word: definition.parse(word, item), items_of_text(text, definition.delimiter))

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        write = (definition := _item(type_).definition).writer(_item(type_))
        return lambda items: text_of_items(map_items(write, items), definition.delimiter)

    def reader_in(self, type_: SqlType, formats: Formats) -> Callable[[str], Datum] | None:
        read = _item(type_).definition.reader_in(_item(type_), formats)
        return None if read is None else lambda text: map_items(read, items_of_text(text))

    def writer_in(self, type_: SqlType, formats: Formats) -> Callable[[Any], str] | None:
        write = (definition := _item(type_).definition).writer_in(_item(type_), formats)
        return None if write is None else lambda items: text_of_items(map_items(write, items), definition.delimiter)

    def sort_key(self, type_: SqlType) -> Conversion | None:
        key = _item(type_).definition.sort_key(_item(type_)) or (lambda item: item)
        return lambda items: (tuple([(item is None, None if item is None else key(item)) for item in items]), shape_key(items))

    def loader(self, type_: SqlType) -> Conversion | None:
        load = _item(type_).definition.loader(_item(type_))

        def loaded(value: Any) -> Any:
            if type(value) in (dict, ShapedArray):
                array = from_wire(value)
                return nested(array if load is None else map_items(load, array))
            return list(value) if load is None else [None if item is None else load(item) for item in value]

        return loaded

    def duckdb_type(self, type_: SqlType) -> str:
        return f"{_item(type_).definition.duckdb_type(_item(type_))}[]"

    def duckdb_constant(self, value: Any, type_: SqlType) -> str:
        item = _item(type_)
        places = listed(value, True)
        filler = f"CAST({_DUCKDB_FILLERS.get(item.kind, 0)} AS {item.definition.duckdb_type(item)})"
        header = [filler if place else "NULL" for place in places[: len(places) - len(value)]]
        return f"CAST([{', '.join([*header, *[render_constant(each, item) for each in value]])}] AS {self.duckdb_type(type_)})"


class _Vector(_Array):
    """Written as `1 2`."""

    def describe(self, type_: SqlType) -> str:
        return self.sql_name

    def with_arguments(self, arguments: Sequence[int]) -> SqlType:
        return INT2VECTOR if self.name is TypeName.INT2VECTOR else OIDVECTOR

    def parse(self, text: str, type_: SqlType) -> Datum:
        return tuple([_item(type_).definition.parse(word, _item(type_)) for word in split_at_blanks(text)])

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        return lambda items: " ".join(map(str, items))


def has_list_items(type_: SqlType) -> bool:
    """Return whether the items of an array type can be lists in JSON and Arrow.  An inner list is then an item, and no dimension."""
    return type_.element is not None and (type_.element.is_json or vector_type(type_.element) is not None)


def _item(type_: SqlType) -> SqlType:
    assert type_.element is not None, type_
    return type_.element


define_types(
    _Array(TypeName.ARRAY, "anyarray", "anyarray 2277 0 -1 P f d x 0 2296 2297 2502 2503"),
    _Vector(TypeName.INT2VECTOR, "int2vector", "int2vector 22 1006 -1 A f i p 0 40 41 2410 2411"),
    _Vector(TypeName.OIDVECTOR, "oidvector", "oidvector 30 1013 -1 A f i p 0 54 55 2420 2421"),
)
