"""An EXCLUDE constraint, compiled: the entries of a row, the spans in which other rows may conflict with it, and its locks.

    EXCLUDE (room WITH =, during WITH &&, guest WITH <>)
             the *group*  the *leader*    only tested

The group is a hash of all values WITH =.  The leader is the first element WITH &&, else WITH ~= or -|-, else WITH <>; there may be none.
Beside the entries that queries use (`inverted_entries`), the index has two kinds:

    LIST,  group | the bounds of an interval of the leader, or a hash of its value WITH <>, or nothing | primary key
    CELLS, group | a place of such an interval (`intervals`)                                           | primary key

A search for one row reads the cells, or without intervals the list.  A search for many reads the list of a group in its order.

Invariants:
- Of two rows that conflict, each has an entry in the spans of the other.
- If a row has an entry in the spans of another, their locks conflict.  The exclusive lock of a group conflicts with those of all its rows.
- A row with a NULL among its values, or outside the predicate, has neither entries nor locks.
"""

from collections.abc import Callable, Iterator, Sequence
from hashlib import blake2b
from typing import NamedTuple

from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.options.operator_classes import key_types
from dsdb.sql.errors import ExclusionViolationError, concerning
from dsdb.sql.ports.transactions import LockStrength
from dsdb.sql.table.exclusion.intervals import Interval
from dsdb.sql.table.exclusion.operators import DIFFERS, EQUALS, OVERLAPS, SAME, TOUCHES, operator_for
from dsdb.sql.table.index_table import expression_columns, index_table
from dsdb.sql.table.inverted.stored_entries import ENTRY_BYTES
from dsdb.sql.table.table_rows import Row, out_of_range, rows_of
from dsdb.sql.types.text_format import format_text
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import Span, prefix_end

_LIST, _CELLS = b"\xfe", b"\xff"
"""The first byte of an entry.  In those for queries it is the number of a column."""
_VALUE_HASH_BYTES = 32
"""Two values WITH <> that had one hash would pass for equal."""
NEW_ROWS_MAX = 50_000
"""Keys of new rows, and groups, that a check keeps: some 10 MB."""


class Claim(NamedTuple):
    """What a row claims for itself.  values: of the constraint's elements; intervals, hashed: of the leader, as its operator has them."""

    values: Row
    group: bytes
    intervals: Sequence[Interval] = ()
    hashed: bytes = b""


class ExclusionRule:
    """A constraint for one version of its table.  values_of: computes the elements of a row; None outside the predicate."""

    def __init__(self, table: TableDescriptor, index: IndexDescriptor, values_of: Callable[[Row], Row | None]) -> None:
        self.table, self.index = table, index
        self.rows, self.table_rows = rows_of(index_table(table, index)), rows_of(table)
        self._values_of = values_of
        symbols = index.exclusion
        self._operators = [operator_for(symbol, type_.unkeyed) for symbol, type_ in zip(symbols, key_types(table, index))]
        self._equal = [(at, each.key) for at, each in enumerate(self._operators) if symbols[at] == EQUALS and each.key is not None]
        self._leader = next((symbols.index(symbol) for symbol in (OVERLAPS, SAME, TOUCHES, DIFFERS) if symbol in symbols), None)
        self.has_intervals = self._leader is not None and symbols[self._leader] != DIFFERS

    # ---- Rows ----

    def group_of(self, row: Row) -> bytes | None:
        """Return the group of a row; None if it can conflict with no other."""
        values = self._values_of(row)
        return None if values is None or None in values else self._group(values)

    def _group(self, values: Row) -> bytes:
        try:
            return blake2b(b"".join([key(values[at]) for at, key in self._equal]), digest_size=ENTRY_BYTES - 1).digest()
        except ValueRangeError as error:
            raise out_of_range(f'a value of index "{self.index.name}"', error) from error

    def claim(self, row: Row) -> Claim | None:
        """Return what a row claims; None if it can conflict with no other."""
        values = self._values_of(row)
        if values is None or None in values:
            return None
        if self._leader is None:
            return Claim(values, self._group(values))
        leader, value = self._operators[self._leader], values[self._leader]
        if leader.key is not None:
            return Claim(values, self._group(values), hashed=blake2b(leader.key(value), digest_size=_VALUE_HASH_BYTES).digest())
        assert leader.intervals is not None, "an operator has one of the two"
        return Claim(values, self._group(values), intervals) if (intervals := leader.intervals(value)) else None

    def conflicts(self, one: Claim, other: Claim) -> bool:
        """Tell whether all operators are true for two rows."""
        return all(operator.holds(ours, theirs) for operator, ours, theirs in zip(self._operators, one.values, other.values))

    def violation(self, new: Claim, existing: Claim) -> ExclusionViolationError:
        """Return the error for a row that conflicts with another."""
        known = {column.column_id: column for column in (*self.table.columns, *expression_columns(self.index))}
        columns = [known[part.column_id] for part in self.index.columns]
        names = ", ".join([column.name for column in columns])
        ours, theirs = (", ".join(map(format_text, each.values, [column.type for column in columns])) for each in (new, existing))
        error = ExclusionViolationError(
            f'conflicting key value violates exclusion constraint "{self.index.name}"',
            detail=f"Key ({names})=({ours}) conflicts with existing key ({names})=({theirs}).",
        )
        error.shown_values = self.table.table_id, tuple([column.column_id for column in columns]), "Key conflicts with existing key."
        return concerning(error, self.table, constraint=self.index.name)

    # ---- Keys ----

    def entries(self, claim: Claim) -> list[tuple[bytes, bytes]]:
        """Return the first two columns of a row's entries."""
        listed, cells = _LIST + claim.group, _CELLS + claim.group
        found = [(listed, b"".join(each.bounds())) for each in claim.intervals] or [(listed, claim.hashed)]
        return found + [(cells, place) for each in claim.intervals for place in each.places()]

    def key(self, *columns: bytes) -> bytes:
        """Return the beginning of the keys whose first columns are these."""
        return self.rows.key_codec.encode_prefix(columns, self.rows.prefix)

    def row_key(self, entry: Row) -> bytes:
        """Return the primary key of the row that an entry belongs to."""
        return self.table_rows.key_of(entry[2:])

    def spans(self, claim: Claim) -> list[Span]:
        """Return the spans in which each row that conflicts with a claim has an entry."""
        if claim.intervals:
            cells = _CELLS + claim.group
            bounds = [pair for each in claim.intervals for pair in each.overlapping()]
            return [Span(self.key(cells, low), prefix_end(self.key(cells, high))) for low, high in bounds]
        listed = self.list_span(claim.group)
        if not claim.hashed:
            return [listed]
        equal = self.key(_LIST + claim.group, claim.hashed)
        return [Span(listed.start, equal), Span(prefix_end(equal), listed.end)]

    def list_span(self, group: bytes | None) -> Span:
        """Return the span of the list of a group, or of all lists."""
        first, last = (bytes(ENTRY_BYTES - 1), b"\xff" * (ENTRY_BYTES - 1)) if group is None else (group, group)
        return Span(self.key(_LIST + first), prefix_end(self.key(_LIST + last)))

    def group_lock(self, group: bytes) -> bytes:
        """Return the key that stands for a group.  Like the other locked keys it is no entry's, and sorts before those."""
        return self.key(_CELLS + group)

    def locks(self, claim: Claim) -> Iterator[tuple[bytes, LockStrength]]:
        """Yield the keys that the writer of a row locks."""
        yield self.group_lock(claim.group), LockStrength.SHARE if claim.intervals else LockStrength.UPDATE
        cells = _CELLS + claim.group
        for interval in claim.intervals:
            for name, is_exclusive in interval.locks():
                yield self.key(cells, name), LockStrength.UPDATE if is_exclusive else LockStrength.SHARE


class NewRows:
    """The rows that a constraint has yet to check.  If they become too many, only their groups are kept, and then not even these."""

    def __init__(self) -> None:
        self.groups: dict[bytes, dict[bytes, int]] | None = {}
        """For each group the primary keys of its rows, each with its place in the order of the writes."""
        self.count = 0

    @property
    def has_keys(self) -> bool:
        """Whether the groups have their keys."""
        return self.count <= NEW_ROWS_MAX

    def add(self, group: bytes, key: bytes) -> None:
        """Add a row."""
        self.count += 1
        if self.groups is not None:
            keys = self.groups.setdefault(group, {})
            if self.has_keys:
                keys[key] = self.count
            elif len(self.groups) > NEW_ROWS_MAX:
                self.groups = None

    def extend(self, other: "NewRows") -> None:
        """Add the rows of a later statement."""
        before, self.count = self.count, self.count + other.count
        if self.groups is None or other.groups is None or len(self.groups) + len(other.groups) > NEW_ROWS_MAX:
            self.groups = None
            return
        for group, keys in other.groups.items():
            self.groups.setdefault(group, {}).update({key: before + place for key, place in keys.items() if self.has_keys})
