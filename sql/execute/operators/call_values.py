"""A value for each call of a batch: the form that a routine's variable has while the routine runs over sets.

The values keep the form in which they came, and are converted only for a use that needs another:

    one value for all calls      TG_OP, now(), a constant
    a list                       few rows, and the results of queries
    an Arrow array               many rows
    the values of each field     NEW and OLD, so that an assignment to one field leaves the others as they are

Invariants:
- The values never change.  Rows that are kept by their fields are not NULL.
"""

import sys
from collections.abc import Sequence
from typing import Any, Self, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.table.table_rows import out_of_range
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.encoding.row_arrow import array_to_datums, arrow_type, datums_to_arrow
from dsdb.storage.errors import ValueRangeError

SAMPLED_VALUES = 32
"""Values of a list from which its memory is estimated."""

Places: TypeAlias = npt.NDArray[np.intp]
"""The numbers of some calls of a batch, from 0."""


class CallValues:
    """Values of one type."""

    __slots__ = ("_array", "_fields", "_items", "count", "is_same", "type")

    def __init__(self, type_: SqlType, count: int) -> None:
        self.type = type_
        self.count = count
        self.is_same = False
        """Whether all calls have the same value, which is then the only item."""
        self._items: Sequence[Any] | None = None
        self._array: pa.Array | None = None
        self._fields: Sequence[CallValues] | None = None

    @classmethod
    def same(cls, type_: SqlType, value: Any, count: int) -> Self:
        """Give each call one value."""
        made = cls(type_, count)
        made.is_same, made._items = True, (value,)
        return made

    @classmethod
    def of_items(cls, type_: SqlType, items: Sequence[Any]) -> Self:
        """Take a list of datums."""
        made = cls(type_, len(items))
        made._items = items
        return made

    @classmethod
    def of_shared_items(cls, type_: SqlType, items: Sequence[Any]) -> Self:
        """Do the same for items that may all be one object."""
        first = items[0]
        return cls.same(type_, first, len(items)) if all(item is first for item in items) else cls.of_items(type_, items)

    @classmethod
    def of_array(cls, type_: SqlType, array: pa.Array) -> Self:
        """Take an array in the Arrow form of the type."""
        made = cls(type_, len(array))
        made._array = array
        return made

    @classmethod
    def of_fields(cls, type_: SqlType, fields: "Sequence[CallValues]", count: int) -> Self:
        """Take the fields of rows."""
        made = cls(type_, count)
        made._fields = fields
        return made

    @property
    def is_null(self) -> bool:
        """Whether all calls are known to have NULL."""
        return self.is_same and self.first is None

    @property
    def first(self) -> Any:
        """The value of the first call."""
        return (self._items or self.take(np.zeros(1, np.intp)).items())[0]

    @property
    def is_in_arrow(self) -> bool:
        """Whether the values, or some of their fields, have no other form yet."""
        return self._items is None and (self._array is not None or any(each.is_in_arrow for each in self._fields or ()))

    def size_bytes(self) -> int:
        """Estimate the memory."""
        if self._array is not None:
            return int(self._array.nbytes)
        if self._items is None:
            return sum([each.size_bytes() for each in self._fields or ()])
        sample = self._items[:: len(self._items) // SAMPLED_VALUES + 1]
        return sum(map(sys.getsizeof, sample)) * len(self._items) // max(len(sample), 1)

    def items(self) -> Sequence[Any]:
        """Return the datums."""
        if self._items is None and self._fields is not None:
            self._items = list(zip(*[each.items() for each in self._fields])) if self._fields else [()] * self.count
        elif self._items is None:
            self._items = array_to_datums(layout_column(0, self.type), self._array)
        return [self._items[0]] * self.count if self.is_same else self._items

    def array(self) -> pa.Array:
        """Return the Arrow form.  Raises NumericOutOfRangeError."""
        if self._array is None:
            try:
                array = datums_to_arrow(layout_column(0, self.type), [self.first] if self.is_same else self.items())
            except ValueRangeError as error:
                raise out_of_range("a computed value", error) from error
            self._array = array.take(np.zeros(self.count, np.intp)) if self.is_same else array
        return self._array

    def fields(self) -> "Sequence[CallValues] | None":
        """Return the fields of rows; None if a row is NULL, or if the values are no rows."""
        if self._fields is None and self.type.fields is not None and not self.is_null and None not in self.items():
            self._fields = self.fields_or_nulls()
        return self._fields

    def fields_or_nulls(self) -> "Sequence[CallValues]":
        """Return the fields of rows.  Those of a row that is NULL are NULL."""
        assert self.type.fields is not None, self.type
        if self._fields is not None:
            return self._fields
        types, nulls = self.type.fields.types, (None,) * len(self.type.fields.types)
        if self.is_same:
            return [CallValues.same(type_, value, self.count) for type_, value in zip(types, self.first or nulls)]
        return list(map(CallValues.of_items, types, zip(*[row or nulls for row in self.items()])))

    def as_type(self, type_: SqlType) -> "CallValues":
        """Return the same datums as values of a type that differs only in a modifier or a domain."""
        if type_ == self.type:
            return self
        if self.is_same:
            return CallValues.same(type_, self.first, self.count)
        is_same_form = self._array is not None and self._array.type == arrow_type(layout_column(0, type_))
        return CallValues.of_array(type_, self._array) if is_same_form else CallValues.of_items(type_, self.items())

    def truths(self) -> npt.NDArray[np.bool_]:
        """Tell for each call whether its value is true."""
        if self.is_same:
            return np.full(self.count, self.first is True)
        if self._items is None:
            return np.asarray(self.array().fill_null(False))
        return np.array([value is True for value in self._items], np.bool_)

    def part(self, places: Places) -> "CallValues":
        """Return the values of some calls, whose places ascend."""
        return self if len(places) == self.count else self.take(places)

    def take(self, places: Places) -> "CallValues":
        """Return the values at some places, in their order."""
        if self.is_same:
            return CallValues.same(self.type, self.first, len(places))
        if self._fields is not None:
            return CallValues.of_fields(self.type, [each.take(places) for each in self._fields], len(places))
        if self._array is not None:
            return CallValues.of_array(self.type, self._array.take(places))
        return CallValues.of_items(self.type, list(map(self.items().__getitem__, places.tolist())))

    def replaced(self, places: Places, new: "CallValues") -> "CallValues":
        """Return these values, but new ones for some calls."""
        if len(places) == self.count:
            return new
        sources = np.arange(self.count)
        sources[places] = np.arange(self.count, self.count + len(places))
        return joined_values([self, new]).take(sources)


def joined_values(parts: Sequence[CallValues]) -> CallValues:
    """Return the values of several batches, one after the other."""
    first, count = parts[0], sum([each.count for each in parts])
    if len(parts) == 1:
        return first
    # Equal values may differ in their spelling, as 1.0 and 1.00 do.
    if all(each.is_same and each.first is first.first for each in parts):
        return CallValues.same(first.type, first.first, count)
    fields = [own for each in parts if first.type.fields is not None and (own := each.fields()) is not None]
    if len(fields) == len(parts):
        return CallValues.of_fields(first.type, list(map(joined_values, zip(*fields))), count)
    if first.type.fields is None and any(each.is_in_arrow for each in parts):
        return CallValues.of_array(first.type, pa.concat_arrays([each.array() for each in parts]))
    return CallValues.of_items(first.type, [value for each in parts for value in each.items()])


def merged_values(parts: Sequence[tuple[Places, Sequence[CallValues]]]) -> tuple[Places, Sequence[CallValues]]:
    """Put the columns of several batches into the order of their places.  Rows with equal places keep the order of their batches."""
    if len(parts) == 1:
        return parts[0]
    places = np.concatenate([own for own, _ in parts])
    order = np.argsort(places, kind="stable")
    return places[order], [joined_values(column).take(order) for column in zip(*[columns for _, columns in parts])]
