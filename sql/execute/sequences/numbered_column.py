"""Fills a column of written rows from a sequence."""

from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.execute.sequences.functions import take_values
from dsdb.sql.execute.services import Execution


class NumberedColumn:
    """A column whose values a statement takes from a sequence."""

    def __init__(self, position: int, sequence: SequenceDescriptor, convert: Callable[[Any], Any]) -> None:
        self.position = position
        self.sequence = sequence
        self._convert = convert

    async def fill(self, rows: Sequence[list[Any]], execution: Execution) -> None:
        """Set the column of each row to the next value."""
        if rows:
            for row, value in zip(rows, await take_values(self.sequence, len(rows), execution)):
                row[self.position] = self._convert(value)
