"""The column option that sets `ColumnDescriptor.arrow_decimal`.  pg_attribute does not show it, because PostgreSQL would refuse it.

ALTER TABLE r ALTER total SET (arrow_decimal = on)          the values decide on the scale
ALTER TABLE r ALTER total SET (arrow_decimal = '19,2')      decimal128(19, 2), unless the values need more
"""

import re

from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.types.builtin.numeric import DECIMAL_PRECISION_MAX
from dsdb.sql.types.sql_type import COMPUTED_NUMERIC, NUMERIC, SqlType

ARROW_DECIMAL = "arrow_decimal"


def read_arrow_decimal(written: str | None, column: ColumnDescriptor) -> SqlType | None:
    """Return the type for a value of the option.  Raises InvalidParameterError."""
    if not column.type.has_plain_decimals:
        raise InvalidParameterError(f'"{ARROW_DECIMAL}" needs a column of plain numeric, and "{column.name}" has the type {column.type}')
    value = (written or "on").lower()
    if value in ("on", "true", "off", "false"):
        return COMPUTED_NUMERIC if value in ("on", "true") else None
    digits = re.fullmatch(r" *([1-9][0-9]?) *, *([0-9]{1,2}) *", value)
    if digits is None or not int(digits[2]) <= int(digits[1]) <= DECIMAL_PRECISION_MAX:
        hint = f"Write on, off, or a precision of at most {DECIMAL_PRECISION_MAX} and a scale, as in '19,2'."
        raise InvalidParameterError(f'invalid value for option "{ARROW_DECIMAL}": {written}', hint=hint)
    return NUMERIC.definition.with_arguments([int(digits[1]), int(digits[2])])


def arrow_decimal_parameters(column: ColumnDescriptor) -> list[str]:
    """Return the option as `name=value`, if the column has it."""
    if (decimal := column.arrow_decimal) is None or not column.type.has_plain_decimals:
        return []
    value = "on" if decimal == COMPUTED_NUMERIC else f"{decimal.precision},{decimal.scale}"
    return [f"{ARROW_DECIMAL}={value}"]
