"""Converts the values of regclass and the types like it between oids and names, also within arrays and rows.

Not here: the names themselves, which only a session's catalogue knows (`dsdb.sql.pg_catalog.reg_types`).
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from dsdb.sql.types.record_format import row_function
from dsdb.sql.types.sql_type import Conversion, SqlType
from dsdb.storage.arrays import map_items


def object_conversion(type_: SqlType, convert: Callable[[str, Any], Any]) -> Conversion | None:
    """Return the function that converts each object in a value; None if the type has none.  convert: also gets the type, as `regclass`."""
    if type_ == type_.shown:
        return None
    if type_.element is not None:
        return partial(map_items, object_conversion(type_.element, convert) or str)
    if type_.is_row:
        return row_function(type_, partial(object_conversion, convert=convert), lambda _, items: tuple(items))
    return partial(convert, type_.definition.sql_name)
