"""CITEXT, of the extension citext: a text that keeps its case, and is compared in lower case.

As in PostgreSQL, it converts to TEXT implicitly.  So beside a TEXT, or as the argument of most functions, its case counts.

Not here: the functions and operators that ignore its case (`dsdb.sql.functions.extensions.citext`).
"""

from collections.abc import Callable
from typing import Any

from dsdb.sql.text.unicode import lower
from dsdb.sql.types.builtin.strings import Text
from dsdb.sql.types.sql_type import Cast, CastContext, Conversion, SqlType, TypeName, define_casts, define_types


class _Citext(Text):
    extension = "citext"

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        key = super().key_bytes(type_) or str.encode
        return lambda text: key(lower(text))

    def duckdb_key(self, text: str, type_: SqlType) -> str:
        return super().duckdb_key(f"lower({text})", type_) or f"encode(lower({text}))"


def _as_text(source: SqlType, _: SqlType) -> Conversion:
    return source.definition.text_cast(source)


define_types(_Citext(TypeName.CITEXT, "citext", "citext 13110 13111 -1 S f i x 100 13112 13113 13114 13115"))
define_casts(
    *[Cast(name, TypeName.CITEXT, CastContext.ASSIGNMENT) for name in (TypeName.TEXT, TypeName.VARCHAR, TypeName.NAME)],
    *[Cast(name, TypeName.CITEXT, CastContext.ASSIGNMENT, _as_text) for name in (TypeName.CHAR, TypeName.INTERNAL_CHAR)],
    *[Cast(TypeName.CITEXT, name, CastContext.ASSIGNMENT) for name in (TypeName.CHAR, TypeName.NAME, TypeName.INTERNAL_CHAR)],
)
