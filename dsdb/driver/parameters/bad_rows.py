"""Names the row of `executemany` that caused an error of the driver.

Rows are converted many at a time, so an error does not know its row.  After an error the rows are converted again one by one, which
costs nothing while all rows are good.
"""

from collections.abc import Iterable, Sequence
from typing import Any

import msgspec

from dsdb.driver.adapt import dump_parameters
from dsdb.driver.outcomes import not_encodable
from dsdb.errors import Error


def of_row(error: Error, number: int) -> Error:
    """Add a row's number, from 1, to the detail of an error, and return the error."""
    place = f"Row {number} of executemany."
    error.detail = place if error.detail is None else f"{place} {error.detail}"
    return error


def name_bad_row(error: Error, rows: Iterable[Sequence[Any]], rows_before: int) -> None:
    """Name the first of the rows that the driver refuses with this error, if there is one."""
    for number, row in enumerate(rows, rows_before + 1):
        if _causes(row, error):
            of_row(error, number)
            return


def _causes(row: Sequence[Any], error: Error) -> bool:
    try:
        msgspec.msgpack.encode(dump_parameters(row)[1])
    except Error as own:
        return own.message == error.message
    except UnicodeEncodeError as own:
        return not_encodable(own).message == error.message
    return False
