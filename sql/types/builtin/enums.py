"""Enum types.  A value is the number of its label, and clients send and receive the label.

Not here: how labels get their numbers (`enum_labels`).
"""

from collections.abc import Callable
from typing import Any

from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sql.types.sql_type import Conversion, SqlType, TypeDefinition, TypeName, define_types
from dsdb.storage.datum import Kind


class _Enum(TypeDefinition):
    kind = Kind.INT
    duckdb = "BIGINT"
    is_generic = True

    def describe(self, type_: SqlType) -> str:
        return self.sql_name if type_.labels is None else str(type_.labels)

    def parse(self, text: str, type_: SqlType) -> int:
        return _labels(type_).number(text)

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        return _labels(type_).label

    def loader(self, type_: SqlType) -> Conversion | None:
        return _labels(type_).label

    def duckdb_constant(self, value: Any, type_: SqlType) -> str:
        return f"CAST({value!r} AS BIGINT)"

    def duckdb_from_text(self, text: str, type_: SqlType, udf: str) -> str:
        labels = _labels(type_)
        numbers = " ".join([f"WHEN {quoted_text(label)} THEN {labels.number(label)}" for label in labels.labels])
        problem = quoted_text(f'[22P02] invalid input value for enum {labels}: "')
        return f"CAST((CASE {text} {numbers} ELSE error({problem} || {text} || '\"') END) AS BIGINT)"

    def duckdb_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        branches = " ".join([f"WHEN {known} THEN {quoted_text(label)}" for known, label in _labels(type_).values])
        return f"(CASE {text} {branches} END)"


def _labels(type_: SqlType) -> EnumLabels:
    assert type_.labels is not None, type_
    return type_.labels


define_types(_Enum(TypeName.ENUM, "anyenum", "anyenum 3500 0 4 P f i p 0 3504 3505 0 0"))
