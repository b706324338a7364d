"""Writes the filters of Polars as conditions in SQL.

Invariants:
- A condition keeps at least the rows that the filter keeps, and Polars filters again.  So where SQL may differ, about NULL, NaN,
  rounding or collations, the condition keeps the row.  None stands for the condition that keeps all.
"""

import datetime as dt
import math
from collections.abc import Sequence
from decimal import Decimal
from typing import Any

import numpy as np
import pyarrow as pa

from dsdb.protocol.messages import Column
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import TEXT, VARCHAR
from dsdb.storage.datum import Kind

VALUES_MAX = 10_000
"""Longest list that is sent to the node."""
MIRRORED = {"=": "=", "<>": "<>", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
_NEGATED = {"=": "<>", "<>": "=", "<": ">=", "<=": ">", ">": "<=", ">=": "<"}


class FilteredColumn:
    """Writes conditions on a column.  kind: its type in the frame.  With `is_negated`, a method is about the rows that fail the test."""

    def __init__(self, column: Column, kind: pa.DataType) -> None:
        self.kind = kind
        self._type = column.type
        self._name = quoted_name(column.name)
        self._is_float = kind in (pa.float32(), pa.float64())
        self._is_text = pa.types.is_string(kind) and column.type.name in (TEXT.name, VARCHAR.name)

    def compared(self, operator: str, value: Any, is_negated: bool) -> str | None:
        """Compare it with a value."""
        if operator in ("=", "<>"):
            return self.among([value], is_negated != (operator == "<>"))
        if self._type.labels is not None or (literal := self._literal(value)) is None:
            return None
        if is_negated:
            return f"({self._operand()} {_NEGATED[operator]} {literal} OR {self.missing(False)})"
        return f"{self._operand()} {operator} {literal}"

    def between(self, low: Any, high: Any, closed: str, is_negated: bool) -> str | None:
        """Compare it with two bounds.  closed: both, left or right; another word for neither."""
        lower = self.compared(">=" if closed in ("both", "left") else ">", low, is_negated)
        upper = self.compared("<=" if closed in ("both", "right") else "<", high, is_negated)
        return joined([lower, upper], is_and=not is_negated)

    def among(self, values: Sequence[Any], is_negated: bool) -> str | None:
        """Look for it in a list."""
        literals = [text for value in values[:VALUES_MAX] if (text := self._literal(value)) is not None]
        if not values or len(literals) < len(values):
            return None
        if is_negated:
            return f"({self._operand()} NOT IN ({', '.join(literals)}) OR {self._name} IS NULL)"
        # Equal bytes are equal in each collation, and the column's own can use its indexes.
        return f"{self._name if self._is_text else self._operand()} IN ({', '.join(literals)})"

    def missing(self, is_negated: bool) -> str | None:
        """Test it for NULL."""
        # A row of NULLs is NULL only in SQL, and JSON's null may become None.
        if self._type.fields is not None or self._type.is_json:
            return None
        return f"{self._name} IS NOT NULL" if is_negated else f"{self._name} IS NULL"

    def _operand(self) -> str:
        if self._is_text:
            return f'{self._name} COLLATE "C"'
        return f"{self._name}::float8" if self._is_float and self._type.kind is Kind.DECIMAL else self._name

    def _literal(self, value: Any) -> str | None:
        """Write a value; None unless SQL compares it with the column as Polars does."""
        kind, labels = self.kind, self._type.labels
        if isinstance(value, bool):
            return str(value) if pa.types.is_boolean(kind) else None
        if isinstance(value, int | float | Decimal):
            return self._number(value)
        if isinstance(value, str):
            is_label = labels is not None and any(value == label for _, label in labels.values)
            escaped = value.replace("\\", "\\\\").replace("'", "''")
            return f"E'{escaped}'" if (self._is_text or is_label) and value.isprintable() else None
        if type(value) is dt.datetime and pa.types.is_timestamp(kind) and (value.tzinfo is None) == (kind.tz is None):
            return f"{'TIMESTAMP' if kind.tz is None else 'TIMESTAMPTZ'} '{value.isoformat(' ')}'"
        return f"DATE '{value}'" if type(value) is dt.date and pa.types.is_date(kind) else None

    def _number(self, value: int | float | Decimal) -> str | None:
        kind = self.kind
        if isinstance(value, Decimal):
            return f"{value:f}" if pa.types.is_decimal(kind) and value.is_finite() else None
        is_integer = pa.types.is_integer(kind) and (self._type.is_integer or self._type.kind is Kind.DECIMAL)
        if is_integer and isinstance(value, int):
            return str(value) if abs(value) < 2**63 else None
        # Larger integers round when they become floats.
        if abs(value) >= 2**53 or math.isnan(value):
            return None
        # Polars rounds a value to the width of the column, and SQL widens the column.
        is_exact = is_integer or kind == pa.float64() or (self._is_float and float(np.float32(value)) == value)
        return f"'{float(value)!r}'::float8" if is_exact else None


def joined(conditions: Sequence[str | None], *, is_and: bool) -> str | None:
    """Join conditions by AND or by OR."""
    known = [each for each in conditions if each is not None]
    if not known or (not is_and and len(known) < len(conditions)):
        return None
    return f"({(' AND ' if is_and else ' OR ').join(known)})"
